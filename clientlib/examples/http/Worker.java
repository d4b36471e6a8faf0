// A worker for the type demo.v1.Upper. It needs Java 11 and Gson. Run: java -cp gson.jar Worker.java
import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.JsonParseException;
import com.google.gson.JsonParser;
import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Base64;
import java.util.Locale;
import java.util.Set;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;

public class Worker {
    static final String[] GATEWAYS = System.getenv().getOrDefault("HILLOCK_GATEWAYS", "http://127.0.0.1:4336").split(",");
    static final String TOKEN = System.getenv("HILLOCK_TOKEN");
    static final HttpClient HTTP = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();
    static final AtomicInteger FAILURES = new AtomicInteger();

    static final long STOP_GRACE_SECONDS = Long.parseLong(System.getenv().getOrDefault("STOP_GRACE", "20"));
    static final CountDownLatch STOPPED = new CountDownLatch(1);
    static volatile boolean isStopping, isOutOfTime;
    static volatile Thread releasable;

    /** Your work goes here. The payload is {"text": "hello", "seconds": 1}. A cancellation interrupts the thread. */
    static String handle(byte[] payload) throws Exception {
        JsonElement parsed = JsonParser.parseString(text(payload));
        if (!parsed.isJsonObject() || !parsed.getAsJsonObject().has("text")) {
            throw new JsonParseException("the payload has no text");
        }
        JsonObject input = parsed.getAsJsonObject();
        Thread.sleep(input.has("seconds") ? Math.round(input.get("seconds").getAsDouble() * 1000) : 0);

        JsonObject result = new JsonObject();
        result.addProperty("text", input.get("text").getAsString().toUpperCase(Locale.ROOT));
        return result.toString();
    }

    /** Repeats the request until a gateway answers, so /v1/submit would need an idempotency key. Without a body, it is a GET. */
    static HttpResponse<byte[]> request(String path, Duration timeout, String body) throws InterruptedException {
        while (true) {
            URI url = URI.create(GATEWAYS[Math.floorMod(FAILURES.get(), GATEWAYS.length)] + path);
            HttpRequest.Builder request = HttpRequest.newBuilder(url).timeout(timeout);
            if (body != null) {
                request.POST(HttpRequest.BodyPublishers.ofString(body));
            }
            if (TOKEN != null) {
                request.header("Authorization", "Bearer " + TOKEN);
            }

            try {
                HttpResponse<byte[]> response = HTTP.send(request.build(), HttpResponse.BodyHandlers.ofByteArray());
                if (!Set.of(429, 502, 503, 504, 507).contains(response.statusCode())) {
                    return response;
                }
            } catch (IOException error) {
                System.err.println(url.getAuthority() + ": " + error);
            }
            if (isStopping && path.startsWith("/v1/take")) {
                throw new InterruptedException("the worker is stopping");
            }
            FAILURES.incrementAndGet();
            Thread.sleep(200);
        }
    }

    static String text(byte[] bytes) {
        return new String(bytes, StandardCharsets.UTF_8);
    }

    static JsonObject json(HttpResponse<byte[]> response) {
        return JsonParser.parseString(text(response.body())).getAsJsonObject();
    }

    static byte[] payloadOf(JsonObject task, Duration timeout) throws Exception {
        JsonElement payload = task.get("payload");
        if (!payload.isJsonObject()) {
            boolean isBase64 = task.has("payload_base64") && task.get("payload_base64").getAsBoolean();
            return isBase64 ? Base64.getDecoder().decode(payload.getAsString()) : payload.getAsString().getBytes(StandardCharsets.UTF_8);
        }

        HttpResponse<byte[]> blob = request("/v1/blobs/" + payload.getAsJsonObject().get("blob").getAsString() + "/get", timeout, null);
        if (blob.statusCode() != 200) {
            throw new IOException(text(blob.body()));
        }
        return blob.body();
    }

    /** Renews the lease until the handler has returned, also after a cancellation, and then reports the outcome. */
    static void run(JsonObject task) throws InterruptedException {
        String lease = "/v1/leases/" + task.get("lease").getAsString();
        Duration interval = Duration.ofMillis(task.get("lease_ms").getAsLong() / 3);
        FutureTask<String> job = new FutureTask<>(() -> handle(payloadOf(task, interval)));
        Thread thread = new Thread(job);
        thread.start();
        boolean isAtMostOnce = task.has("never_again") && task.get("never_again").getAsBoolean(); // a release would run it again
        releasable = isAtMostOnce ? null : thread;

        boolean isCancelled = false;
        for (thread.join(interval.toMillis()); thread.isAlive(); thread.join(interval.toMillis())) {
            HttpResponse<byte[]> renewal = request(lease + "/extend", interval, "");
            if (renewal.statusCode() == 409) { // the lease has ended
                thread.interrupt();
                thread.join();
                return;
            }
            if (renewal.statusCode() == 200 && json(renewal).get("cancelled").getAsBoolean() && !isCancelled) {
                isCancelled = true;
                thread.interrupt();
            }
        }

        HttpResponse<byte[]> ended;
        try {
            ended = request(lease + "/complete", interval, job.get());
        } catch (ExecutionException failure) {
            String code = failure.getCause() instanceof JsonParseException ? "INVALID_INPUT" : "TRANSIENT";
            boolean wasInterrupted = isCancelled || (isOutOfTime && !isAtMostOnce);
            ended = wasInterrupted ? request(lease + "/release", interval, "")
                                   : request(lease + "/fail?code=" + code, interval, failure.getCause().toString());
        }
        if (ended.statusCode() != 200) {
            System.err.print("task " + task.get("id") + ": " + text(ended.body()));
        }
    }

    /** Runs at SIGTERM. The task has STOP_GRACE seconds to finish, and is then released. */
    static void stop() {
        isStopping = true;
        try {
            isOutOfTime = !STOPPED.await(STOP_GRACE_SECONDS, TimeUnit.SECONDS);
            for (Thread interrupted = null; !STOPPED.await(100, TimeUnit.MILLISECONDS);) {
                Thread handler = releasable;
                if (handler != null && handler != interrupted) {
                    handler.interrupt();
                    interrupted = handler;
                }
            }
        } catch (InterruptedException error) {
            Thread.currentThread().interrupt();
        }
    }

    /** Returns false if a poll is refused. A poll is short and is never cut off, because its response may already have a task. */
    static boolean work() {
        String take = "/v1/take?type=demo.v1.Upper&wait=5s&name=java-" + ProcessHandle.current().pid();
        try {
            while (!isStopping) {
                HttpResponse<byte[]> taken = request(take, Duration.ofSeconds(20), "");
                if (taken.statusCode() == 200) {
                    run(json(taken));
                } else if (taken.statusCode() != 204) {
                    System.err.print(text(taken.body()));
                    return false;
                }
            }
        } catch (InterruptedException stopping) {
            System.err.println(stopping.getMessage());
        } finally {
            STOPPED.countDown();
        }
        return true;
    }

    public static void main(String[] args) {
        Runtime.getRuntime().addShutdownHook(new Thread(Worker::stop));
        if (!work()) {
            System.exit(1);
        }
    }
}
