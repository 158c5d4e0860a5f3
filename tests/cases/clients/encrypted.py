"""redis-py over TLS, verifying the server's certificate and its name. usage: encrypted.py PORT CERTIFICATES OTHER_AUTHORITY"""

import asyncio
import sys

import redis
import redis.asyncio

PORT, FOLDER, OTHER_AUTHORITY = sys.argv[1:]
URL = f"rediss://localhost:{PORT}"
FILES = {
    "ssl_ca_certs": f"{FOLDER}/ca.crt",
    "ssl_certfile": f"{FOLDER}/client.crt",
    "ssl_keyfile": f"{FOLDER}/client.key",
    "ssl_cert_reqs": "required",
    "ssl_check_hostname": True,
    # The defaults are too short for a busy machine.
    "socket_connect_timeout": None,
    "socket_timeout": None,
}
LONG = bytes(range(256)) * 4000

for protocol in (2, 3):
    with redis.Redis.from_url(URL, protocol=protocol, **FILES) as client:
        pipe = client.pipeline(transaction=False)
        for i in range(500):
            pipe.set(f"key:{i}", i)
        assert all(pipe.execute())
        assert [client.get(f"key:{i}") for i in range(50)] == [b"%d" % i for i in range(50)]
        assert client.set("long", LONG) and client.get("long") == LONG
        assert {line["tls"] for line in client.client_list()} == {"yes"}


async def read_together():
    async with redis.asyncio.Redis.from_url(URL, **FILES) as together:
        assert await asyncio.gather(*(together.get("long") for _ in range(5))) == [LONG] * 5


asyncio.run(read_together())

try:
    redis.Redis.from_url(URL, **{**FILES, "ssl_ca_certs": OTHER_AUTHORITY}).ping()
except redis.ConnectionError as error:
    assert "CERTIFICATE_VERIFY_FAILED" in str(error), error
    print("ok")
