# Node resets an inherited "ignore SIGHUP", as set by `nohup`, so pass that in an environment variable. Without /proc, a shell
# tests whether it survives the signal.
QUORATE_NOHUP=
if [ -r /proc/$$/status ]; then
  while read -r field mask; do
    case $field$mask in SigIgn:*[13579bdf]) QUORATE_NOHUP=1 ;; esac
  done </proc/$$/status
else
  QUORATE_NOHUP=$({ sh -c 'kill -HUP $$; echo 1'; } 2>/dev/null)
fi
export QUORATE_NOHUP
# Shells drop environment variables with names like spring.url, which a command after "--" may need.
case " $* " in
  *" -- "*)
    QUORATE_DROPPED=$(grep -azE '^[^=]*[^=A-Za-z0-9_][^=]*=' /proc/$$/environ 2>/dev/null | base64 2>/dev/null)
    export QUORATE_DROPPED
    ;;
esac
