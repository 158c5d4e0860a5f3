<?php
// The writer of faults.py with phpredis. That library only asks a sentinel: the application connects, and asks again after an error.
// usage: writer.php HOST...

$password = getenv("PASSWORD");
// OpenSSL finds the certificate through SSL_CERT_FILE.
$scheme = getenv("CERTIFICATE") ? "tls://" : "";

function primary(array $hosts, string $scheme, string $password): Redis
{
    foreach ($hosts as $host) {
        try {
            $address = (new RedisSentinel($scheme . $host, 26379, 2, null, 0, 2))->getMasterAddrByName("main");
        } catch (RedisException) {
            continue;
        }
        if ($address) {
            $redis = new Redis();
            $redis->connect($scheme . $address[0], (int) $address[1], 2, null, 0, 2);
            $redis->auth($password);
            return $redis;
        }
    }
    throw new RedisException("no sentinel names a primary");
}

error_reporting(E_ERROR);
$redis = null;
for ($number = 0;; $number++) {
    try {
        $redis ??= primary(array_slice($argv, 1), $scheme, $password);
        if ($redis->sAdd("phpredis", $number) === false) {
            throw new RedisException((string) $redis->getLastError());
        }
        echo "ok $number\n";
    } catch (RedisException $error) {
        $redis = null;
        echo "error ", substr($error->getMessage(), 0, 80), "\n";
    }
    usleep(10000);
}
