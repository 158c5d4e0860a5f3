"""channels_redis: both of its layers send to channels and groups. usage: channels_groups.py URL"""

import asyncio
import sys

from channels_redis.core import RedisChannelLayer
from channels_redis.pubsub import RedisPubSubChannelLayer


async def check(layer):
    names = [await layer.new_channel() for _ in range(20)]
    for name in names:
        await layer.group_add("room", name)
    await layer.group_discard("room", names[0])
    for number in range(5):
        await layer.group_send("room", {"type": "message", "number": number})
    for name in names[1:]:
        for number in range(5):
            message = await asyncio.wait_for(layer.receive(name), 30)
            assert message["number"] == number, message
    await layer.send(names[0], {"type": "message", "number": -1})
    assert (await asyncio.wait_for(layer.receive(names[0]), 30))["number"] == -1
    await layer.flush()


async def main():
    hosts = [{"address": sys.argv[1]}]
    await check(RedisChannelLayer(hosts=hosts))
    await check(RedisPubSubChannelLayer(hosts=hosts))


asyncio.run(main())
print("ok")
