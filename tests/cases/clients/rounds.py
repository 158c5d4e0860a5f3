"""redis-py's cluster client writes keys of all nodes and reads them back, round after round, until the key `stop` exists.

It counts its rounds in the key `rounds:redis-py`. With certificates it speaks TLS, and verifies each node's name.
usage: rounds.py HOST PORT [CA CERTIFICATE KEY]
"""

import itertools
import sys

from redis.cluster import RedisCluster

host, port, *files = sys.argv[1:]
tls = dict(zip(["ssl_ca_certs", "ssl_certfile", "ssl_keyfile"], files))
if tls:
    tls.update(ssl=True, ssl_cert_reqs="required", ssl_check_hostname=True)
client = RedisCluster(host=host, port=int(port), decode_responses=True, **tls)
# The last one is in slot 0, which a resharding moves first.
keys = [*(f"redis-py:{number}" for number in range(20)), "redis-py:{06S}"]

for done in itertools.count(1):
    for key in keys:
        client.set(key, done)
    assert [client.get(key) for key in keys] == [str(done)] * len(keys)
    client.set("rounds:redis-py", done)
    if client.exists("stop"):
        break
print("ok")
