"""The part of `suites.py` for search: the suites of redis-py, redis-om and RedisVL, and an application."""

import contextlib
import pathlib
import subprocess
from collections.abc import Callable, Iterator

from harness import free_port, lab_server

HERE = pathlib.Path(__file__).resolve().parent
REDIS_OM, REDISVL = "redis_om==1.2.0", "redisvl==0.30.0"
TOOLS = [
    "sql-redis==0.7.1",
    "email-validator",
    "filelock",
    "pydantic-settings",
    "fastmcp<4",
    "onnxruntime",
    "tokenizers<1",
    "huggingface-hub",
]
PARTS = ["search", "redis-om", "redisvl", "application"]

# Runs pytest, given a title, a package, patterns of files, arguments and variables. Returns whether it passed.
Suite = Callable[[str, str, list[str], list[str], dict[str, str]], bool]


@contextlib.contextmanager
def cluster(command: list[str], scope: str) -> Iterator[list[int]]:
    """The ports of three primaries that forward commands."""
    with contextlib.ExitStack() as stack:
        ports = []
        for _ in range(3):
            node = stack.enter_context(lab_server([*command, "--cluster-enabled", "yes", "--cluster-routing", "proxy"]))
            node.command += ["--cluster-port", str(free_port()), "--cluster-proxy-scope", scope]
            node.start()
            ports.append(node.port)
        addresses = [f"127.0.0.1:{port}" for port in ports]
        subprocess.run([command[0], "cluster", "create", "--yes", *addresses], check=True, stdout=subprocess.DEVNULL)
        yield ports


def application(python: pathlib.Path, urls: list[str]) -> bool:
    print("== application: one node, and three", flush=True)
    one, three = (
        subprocess.run([python, HERE / "search_application.py", url], stdout=subprocess.PIPE, text=True, check=False) for url in urls
    )
    print(one.stdout, "three nodes:", "the same" if one.stdout == three.stdout else three.stdout, flush=True)
    return one.returncode == three.returncode == 0 and one.stdout == three.stdout


def passes(part: str, command: list[str], python: pathlib.Path, redis_py: str, suite: Suite) -> bool:
    """Runs one of `PARTS` on new servers."""
    if part == "search":
        # The tests of redis-py expect the default of Redis.
        command = [*command, "--search-on-timeout", "return"]
    # The cluster clients of RedisVL's tests scan node by node.
    with lab_server(command) as single, cluster(command, "node" if part == "redisvl" else "cluster") as ports:
        single.start()
        url, cluster_url = (f"redis://127.0.0.1:{port}" for port in (single.port, ports[0]))
        if part == "application":
            return application(python, [url, cluster_url])
        variables = {"REDIS_URL": url, "REDIS_OM_URL": f"{url}?decode_responses=True", "REDIS_CLUSTER_URL": cluster_url}
        variables |= {"EAGLEDB_PORT": str(single.port), "EAGLEDB_CLUSTER_PORTS": " ".join(map(str, ports)), "HF_HUB_OFFLINE": "1"}
        common = ["-p", "search_plugin", "-o", "log_cli=false", "--timeout=120"]
        if part == "redis-om":
            return suite(part, REDIS_OM, ["tests_sync"], common, variables)
        if part == "redisvl":
            subprocess.run([python, HERE / "embeddings.py"], check=True)
            return suite(part, REDISVL, ["tests/integration"], [*common, "--run-cluster-tests"], variables | {"REDISVL_TEST_SVS": "1"})
        files = ["tests/test_search.py", "tests/test_asyncio/test_search.py"]
        common += [f"--redis-url={url}", f"--redis-mod-url={url}"]
        runs = {f"in RESP{protocol}": [f"--protocol={protocol}", "-m", "not fixed_client"] for protocol in (2, 3)}
        runs["with tests that choose their protocol"] = ["-m", "fixed_client"]
        # redis-py chooses its tests by the version. The later one has more features, but has lost the cursors of FT.HYBRID.
        results = [
            suite(f"{part} as {version} {title}", redis_py, files, [*common, *arguments], variables | {"EAGLEDB_REDIS_VERSION": version})
            for version in ("8.8.0", "8.11.0")
            for title, arguments in runs.items()
        ]
        return all(results)
