// Delays a program's syncs, including its writes with O_DSYNC, through seccomp's user notifications. Unlike LD_PRELOAD,
// that works for etcd too. While the control file exists, each sync takes as many milliseconds longer as its first line
// says, and appends a dot to it.

package main

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// The kernel's struct seccomp_notif.
type notification struct {
	id                        uint64
	thread, flags, call, arch uint32
	instructionPointer        uint64
	args                      [6]uint64
}

// The kernel's struct seccomp_notif_resp.
type response struct {
	id, value    uint64
	errno, flags uint32
}

// execSupervised replaces this process with the command, so that signals reach it. The supervisor is its child.
func execSupervised(controlFile string, command []string) {
	runtime.LockOSThread()
	supervisor := exec.Command(must(os.Executable()), "supervise", controlFile)
	supervisor.Stdin = installFilter()
	supervisor.Stderr = os.Stderr
	supervisor.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	check(supervisor.Start())
	check(syscall.Exec(must(exec.LookPath(command[0])), command, os.Environ()))
}

// installFilter returns the file from which the notifications are received.
func installFilter() *os.File {
	filter := []unix.SockFilter{{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}}
	for _, call := range []uint32{unix.SYS_FSYNC, unix.SYS_FDATASYNC, unix.SYS_PWRITE64} {
		filter = append(filter,
			unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ, K: call, Jf: 1},
			unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF})
	}
	filter = append(filter, unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW})

	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	listener, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		check(errno)
	}
	return os.NewFile(listener, "seccomp")
}

func supervise(controlFile string) {
	for {
		var n notification
		switch errno := ioctl(unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&n)); errno {
		case 0:
			go func() {
				time.Sleep(chargeDelay(n, controlFile))
				resume := response{id: n.id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
				for ioctl(unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&resume)) == unix.EINTR {
				}
			}()
		case unix.EINTR, unix.ENOENT:
			// A signal has interrupted this call, or the program's.
		default:
			check(errno)
		}
	}
}

// chargeDelay returns how long the call has to wait, and counts it if it does.
func chargeDelay(n notification, controlFile string) time.Duration {
	control, err := os.OpenFile(controlFile, os.O_RDWR|os.O_APPEND, 0)
	if err != nil {
		return 0
	}
	defer control.Close()

	var delayMs int
	fmt.Fscanln(control, &delayMs)
	if delayMs == 0 || !isSync(n) {
		return 0
	}
	control.WriteString(".")
	return time.Duration(delayMs) * time.Millisecond
}

func isSync(n notification) bool {
	if n.call != unix.SYS_PWRITE64 {
		return true
	}
	var position, flags int
	info, _ := os.ReadFile(fmt.Sprintf("/proc/%d/fdinfo/%d", n.thread, n.args[0]))
	fmt.Sscanf(string(info), "pos: %d\nflags: %o", &position, &flags)
	return flags&unix.O_DSYNC != 0
}

func ioctl(request uintptr, argument unsafe.Pointer) syscall.Errno {
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(unix.Stdin), request, uintptr(argument))
	return errno
}
