"""django-redis: the cache, its patterns and its locks. usage: django_cache.py URL"""

import sys

from django.conf import settings

settings.configure(CACHES={"default": {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": sys.argv[1]}})

from django.core.cache import cache  # behind the settings, which it reads

cache.set_many({f"key:{n}": n for n in range(300)}, timeout=600)
assert cache.get_many([f"key:{n}" for n in range(300)]) == {f"key:{n}": n for n in range(300)}
assert cache.incr("key:1", 10) == 11 and cache.ttl("key:1") > 500
assert cache.add("key:1", 5) is False and cache.get_or_set("new", lambda: "made") == "made"
assert len(cache.keys("key:*")) == 300
assert len(list(cache.iter_keys("key:1*"))) == 111
assert cache.delete_pattern("key:2*") == 111
with cache.lock("lock", timeout=10):
    assert not cache.lock("lock", timeout=10).acquire(blocking=False)
cache.clear()
assert cache.keys("*") == [] and cache.get("key:1") is None
print("ok")
