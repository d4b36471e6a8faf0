<?php
// A worker for the type demo.v1.Upper. It needs PHP 8. Run: php worker.php

class Cancelled extends Exception {}
class LeaseEnded extends Exception {}

// After SIGTERM, a task has STOP_GRACE seconds to finish, and is then released. That needs the extension pcntl.
// Without it, the signal ends the worker at once, and its task waits until the lease runs out.
$stopAt = null;
if (function_exists('pcntl_async_signals') && function_exists('pcntl_signal')) {
    pcntl_async_signals(true);
    foreach ([SIGTERM, SIGINT] as $signal) {
        pcntl_signal($signal, function () use (&$stopAt): void {
            $stopAt ??= hrtime(true) + (float) (getenv('STOP_GRACE') ?: 20) * 1e9;
        });
    }
}

// Your work goes here. The payload is {"text": "hello", "seconds": 1}.
// PHP has no threads, so call $keepAlive often: at least once in each third of the lease.
function handle(string $payload, callable $keepAlive): string
{
    $input = json_decode($payload, true, flags: JSON_THROW_ON_ERROR);
    $text = $input['text'] ?? throw new InvalidArgumentException('the payload has no text');

    $end = microtime(true) + ($input['seconds'] ?? 0);
    while (microtime(true) < $end) {
        usleep(10_000);
        $keepAlive();
    }
    return json_encode(['text' => strtoupper($text)], JSON_THROW_ON_ERROR);
}

// Returns the status and the body. Without a body, it is a GET.
// It repeats the request until a gateway answers, so /v1/submit would need an idempotency key.
function request(string $path, float $timeout, ?string $body = ''): array
{
    global $stopAt;
    static $failures = 0;
    $gateways = explode(',', getenv('HILLOCK_GATEWAYS') ?: 'http://127.0.0.1:4336');
    $headers = ['Content-Type: application/octet-stream', 'Content-Length: ' . strlen($body ?? '')];
    if ($token = getenv('HILLOCK_TOKEN')) {
        $headers[] = "Authorization: Bearer $token";
    }
    $context = stream_context_create(['http' => [
        'method' => $body === null ? 'GET' : 'POST', 'header' => $headers, 'content' => $body ?? '',
        'timeout' => $timeout, 'ignore_errors' => true,
    ]]);

    while (true) {
        $http_response_header = [];
        $answer = @file_get_contents($gateways[$failures % count($gateways)] . $path, false, $context);
        $status = (int) substr($http_response_header[0] ?? '', strlen('HTTP/1.1 '), 3);

        // PHP does not notice a response that was cut off.
        $announced = preg_match('/^Content-Length: (\d+)/mi', implode("\n", $http_response_header), $length);
        $isWhole = $answer !== false && (!$announced || strlen($answer) === (int) $length[1]);
        if ($isWhole && !in_array($status, [0, 429, 502, 503, 504, 507])) {
            return [$status, $answer];
        }
        if ($stopAt && str_starts_with($path, '/v1/take')) {
            exit(0);
        }
        $failures++;
        usleep(200_000);
    }
}

// Returns the route that ends the attempt, and its body. Throws LeaseEnded if there is nothing to report.
function attempt(array $task, float $interval): array
{
    $renewed = hrtime(true);
    $keepAlive = function () use ($task, $interval, &$renewed): void {
        global $stopAt;
        if ($stopAt && hrtime(true) > $stopAt && empty($task['never_again'])) { // a release would run an at-most-once task again
            throw new Cancelled();
        }
        if (hrtime(true) - $renewed < $interval * 1e9) {
            return;
        }
        $renewed = hrtime(true);
        [$status, $answer] = request("/v1/leases/{$task['lease']}/extend", $interval);
        if ($status === 409) {
            throw new LeaseEnded();
        }
        if ($status === 200 && json_decode($answer)->cancelled) {
            throw new Cancelled();
        }
    };

    try {
        $payload = empty($task['payload_base64']) ? $task['payload'] : base64_decode($task['payload']);
        if (is_array($payload)) {
            [$status, $payload] = request("/v1/blobs/{$payload['blob']}/get", $interval, null);
            if ($status !== 200) {
                throw new RuntimeException($payload);
            }
        }
        return ['complete', handle($payload, $keepAlive)];
    } catch (LeaseEnded $ended) {
        throw $ended;
    } catch (Cancelled) {
        return ['release', ''];
    } catch (JsonException | InvalidArgumentException $error) {
        return ['fail?code=INVALID_INPUT', $error->getMessage()];
    } catch (Throwable $error) {
        return ['fail?code=TRANSIENT', (string) $error];
    }
}

// A poll is short and is never cut off, because its response may already have a task.
while (!$stopAt) {
    [$status, $answer] = request('/v1/take?type=demo.v1.Upper&wait=5s&name=php-' . getmypid(), 20);
    if ($status === 204) {
        continue;
    }
    if ($status !== 200) {
        fwrite(STDERR, $answer);
        exit(1);
    }

    $task = json_decode($answer, true);
    $interval = $task['lease_ms'] / 3000;
    try {
        [$route, $body] = attempt($task, $interval);
    } catch (LeaseEnded) {
        continue;
    }

    [$status, $answer] = request("/v1/leases/{$task['lease']}/$route", $interval, $body);
    if ($status !== 200) {
        fwrite(STDERR, "task {$task['id']}: $answer");
    }
}
