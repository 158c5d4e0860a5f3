<?php
// Runs the tests of phpredis for suites.py, and prints a line for each: "result", its name and its failure.
// usage: php phpredis.php FOLDER PORT

// These connect to other addresses, or start further processes.
const LEFT_OUT = '/Session|UnixSocket|HighPorts|ConnectException|TlsConnect/';

[, $folder, $port] = $argv;
define('PHPREDIS_TESTRUN', true);
// The suite looks for its files beside the main script.
$_SERVER['PHP_SELF'] = "$folder/TestRedis.php";
require "$folder/RedisTest.php";

foreach (preg_grep('/^test/', get_class_methods('Redis_Test')) as $name) {
    if (preg_match(LEFT_OUT, $name)) {
        continue;
    }
    TestSuite::$errors = [];
    try {
        $test = new Redis_Test('127.0.0.1', (int) $port, null);
        $test->setUp();
        $test->$name();
    } catch (Throwable $thrown) {
        TestSuite::$errors[] = get_class($thrown) . ': ' . $thrown->getMessage();
    }
    echo "\nresult\t$name\t", strtr(implode(TestSuite::$errors), ["\n" => ' ', "$folder/" => '']), "\n";
}
