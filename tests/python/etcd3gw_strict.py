"""
Writes and reads a key with etcd3gw and a client file, and verifies the member's certificate as strictly as Python does from 3.13 on.

    python3 etcd3gw_strict.py HOST CLIENT_FILE CA_FILE
"""
import ssl
import sys

import etcd3gw
from requests.adapters import HTTPAdapter

HOST, CLIENT_FILE, CA_FILE = sys.argv[1:]


class StrictAdapter(HTTPAdapter):
    def init_poolmanager(self, *args, **options):
        context = ssl.create_default_context(cafile=CA_FILE)
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        # urllib3 checks the name itself. Its versions before 2 do not pass an IP address on to this check.
        context.check_hostname = False
        super().init_poolmanager(*args, ssl_context=context, **options)


client = etcd3gw.Etcd3Client(
    host=HOST, protocol="https", api_path="/v3/", ca_cert=CA_FILE, cert_cert=CLIENT_FILE, cert_key=CLIENT_FILE
)
client.session.trust_env = False
client.session.mount("https://", StrictAdapter())
client.put("language", "python")
print(client.get("language")[0].decode())
