"""Writes the data of Celery or Django through the library, for datasets.py. usage: library_data.py celery|django URL ITEMS SENTENCES

Reads a number from each line of the input, takes so many steps, and prints "done".
"""

import itertools
import json
import random
import sys
import uuid
from collections.abc import Iterator
from pathlib import Path

chance = random.Random(1)


def celery(url: str, items: int, sentences: list[str]) -> Iterator[None]:
    """A backlog of tasks."""
    from celery import Celery
    from redis import Redis

    app, consumer = Celery("shop", broker=url), Redis.from_url(url)
    with app.producer_or_acquire() as producer:
        for step in itertools.count():
            task = chance.choice(["shop.tasks.send_mail", "shop.tasks.index_product", "shop.tasks.call_webhook"])
            app.send_task(task, [chance.randrange(10**7)], {"subject": chance.choice(sentences)}, producer=producer, ignore_result=True)
            if step >= items:
                consumer.rpop("celery")
            yield


def django(url: str, items: int, sentences: list[str]) -> Iterator[None]:
    """Sessions of users who are logged in. Each new one ends a random older one."""
    from django.conf import settings

    settings.configure(SECRET_KEY="unused", CACHES={"default": {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": url}})
    from django.contrib.sessions.backends.cache import SessionStore

    keys: list[str] = []
    while True:
        session = SessionStore()
        session.update({"_auth_user_id": str(chance.randrange(10**6)), "_auth_user_hash": chance.randbytes(32).hex()})
        session["_auth_user_backend"] = "django.contrib.auth.backends.ModelBackend"
        session["cart"] = [{"product": str(uuid.uuid4()), "title": title} for title in chance.choices(sentences, k=chance.randrange(4))]
        session.save()
        keys.append(session.session_key)
        if len(keys) > items:
            place = chance.randrange(items)
            session.delete(keys[place])
            keys[place] = keys.pop()
        yield


def main() -> None:
    library, url, items, sentences = sys.argv[1:]
    steps = {"celery": celery, "django": django}[library](url, int(items), json.loads(Path(sentences).read_text()))
    for count in map(int, sys.stdin):
        for _ in range(count):
            next(steps)
        print("done", flush=True)


if __name__ == "__main__":
    main()
