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
import java.time.Duration;
import java.util.Locale;
import java.util.Set;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicInteger;

public class Worker {
    static final String[] GATEWAYS = System.getenv().getOrDefault("HILLOCK_GATEWAYS", "http://127.0.0.1:4336").split(",");
    static final String TOKEN = System.getenv("HILLOCK_TOKEN");
    static final HttpClient HTTP = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();
    static final ExecutorService JOBS = Executors.newSingleThreadExecutor();
    static final AtomicInteger FAILURES = new AtomicInteger();

    /** Your work goes here. The payload is {"text": "hello", "seconds": 1}. A cancellation interrupts the thread. */
    static String handle(String payload) throws Exception {
        JsonElement parsed = JsonParser.parseString(payload);
        if (!parsed.isJsonObject() || !parsed.getAsJsonObject().has("text")) {
            throw new JsonParseException("the payload has no text");
        }
        JsonObject input = parsed.getAsJsonObject();
        Thread.sleep(input.has("seconds") ? Math.round(input.get("seconds").getAsDouble() * 1000) : 0);

        JsonObject result = new JsonObject();
        result.addProperty("text", input.get("text").getAsString().toUpperCase(Locale.ROOT));
        return result.toString();
    }

    /** Every request is safe to repeat, at any gateway. Without a body, it is a GET. */
    static HttpResponse<String> request(String path, String body) throws InterruptedException {
        while (true) {
            URI url = URI.create(GATEWAYS[Math.floorMod(FAILURES.get(), GATEWAYS.length)] + path);
            HttpRequest.Builder request = HttpRequest.newBuilder(url).timeout(Duration.ofSeconds(60));
            if (body != null) {
                request.POST(HttpRequest.BodyPublishers.ofString(body));
            }
            if (TOKEN != null) {
                request.header("Authorization", "Bearer " + TOKEN);
            }

            try {
                HttpResponse<String> response = HTTP.send(request.build(), HttpResponse.BodyHandlers.ofString());
                if (!Set.of(429, 502, 503, 504, 507).contains(response.statusCode())) {
                    return response;
                }
            } catch (IOException error) {
                System.err.println(url.getAuthority() + ": " + error);
            }
            FAILURES.incrementAndGet();
            Thread.sleep(200);
        }
    }

    static JsonObject json(HttpResponse<String> response) {
        return JsonParser.parseString(response.body()).getAsJsonObject();
    }

    static String payloadOf(JsonObject task) throws Exception {
        if (!task.get("payload").isJsonObject()) {
            return task.get("payload").getAsString();
        }
        HttpResponse<String> blob = request("/v1/blobs/" + task.getAsJsonObject("payload").get("blob").getAsString() + "/get", null);
        if (blob.statusCode() != 200) {
            throw new IOException(blob.body());
        }
        return blob.body();
    }

    /** Renews the lease while the task runs, and returns the response to the request that ends the attempt. */
    static HttpResponse<String> attempt(JsonObject task) throws InterruptedException {
        String lease = "/v1/leases/" + task.get("lease").getAsString();
        Future<String> job = JOBS.submit(() -> handle(payloadOf(task)));
        while (true) {
            try {
                return request(lease + "/complete", job.get(task.get("lease_ms").getAsLong() / 3, TimeUnit.MILLISECONDS));
            } catch (ExecutionException failure) {
                String code = failure.getCause() instanceof JsonParseException ? "INVALID_INPUT" : "TRANSIENT";
                return request(lease + "/fail?code=" + code, failure.getCause().toString());
            } catch (TimeoutException stillRunning) {
                HttpResponse<String> renewal = request(lease + "/extend", "");
                if (renewal.statusCode() != 200 || json(renewal).get("cancelled").getAsBoolean()) {
                    job.cancel(true);
                    return request(lease + "/release", "");
                }
            }
        }
    }

    public static void main(String[] args) throws InterruptedException {
        while (true) {
            HttpResponse<String> taken = request("/v1/take?type=demo.v1.Upper&name=java-" + ProcessHandle.current().pid(), "");
            if (taken.statusCode() == 204) {
                continue;
            }
            if (taken.statusCode() != 200) {
                System.err.print(taken.body());
                System.exit(1);
            }

            JsonObject task = json(taken);
            HttpResponse<String> ended = attempt(task);
            if (ended.statusCode() != 200) {
                System.err.print("task " + task.get("id") + ": " + ended.body());
            }
        }
    }
}
