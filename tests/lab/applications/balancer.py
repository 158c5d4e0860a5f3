"""A plain TCP balancer: each connection goes to the next server in turn. usage: balancer.py PORT SERVER_PORT..."""

import asyncio
import itertools
import sys

servers = itertools.cycle(sys.argv[2:])


async def copy(reader, writer):
    try:
        while data := await reader.read(1 << 16):
            writer.write(data)
            await writer.drain()
    except OSError:
        pass
    finally:
        writer.close()


async def serve(reader, writer):
    # One that is away is passed by.
    for _ in sys.argv[2:]:
        try:
            far_reader, far_writer = await asyncio.open_connection("127.0.0.1", next(servers))
        except OSError:
            continue
        await asyncio.gather(copy(reader, far_writer), copy(far_reader, writer))
        return
    writer.close()


async def main():
    server = await asyncio.start_server(serve, "127.0.0.1", int(sys.argv[1]))
    await server.serve_forever()


asyncio.run(main())
