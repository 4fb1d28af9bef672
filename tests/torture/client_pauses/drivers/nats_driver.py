"""nats.py with JetStream. It learns the other nodes from the first one. See ../clients.py."""
import asyncio
import contextlib
import itertools
import sys

import nats

from report import LANES, PACE_S, report

servers, name = sys.argv[1:]


async def publish(jetstream, lane):
    for number in itertools.count():
        try:
            await jetstream.publish(f"{name}-{lane}", str(number).encode())
            report("sent", lane, number)
        except (nats.errors.TimeoutError, nats.js.errors.NoStreamResponseError) as error:
            report("failed", repr(error))
        await asyncio.sleep(PACE_S)


async def consume(jetstream, lane):
    subscription = await jetstream.pull_subscribe(f"{name}-{lane}", "worker")
    while True:
        with contextlib.suppress(asyncio.TimeoutError):
            for message in await subscription.fetch():
                report("received", lane, int(message.data))
                await message.ack()


async def main():
    jetstream = (await nats.connect("nats://" + servers.split(",")[0])).jetstream()
    await asyncio.gather(*(task(jetstream, lane) for task in (publish, consume) for lane in LANES))


asyncio.run(main())
