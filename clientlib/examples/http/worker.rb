# A worker for the type demo.v1.Upper. It needs only Ruby's standard library. Run: ruby worker.rb
require "json"
require "net/http"

GATEWAYS = ENV.fetch("HILLOCK_GATEWAYS", "http://127.0.0.1:4336").split(",")
STOP_GRACE = Float(ENV.fetch("STOP_GRACE", 20)) # after SIGTERM, a task has so many seconds to finish
HEADERS = { "Content-Type" => "application/octet-stream" }
HEADERS["Authorization"] = "Bearer #{ENV["HILLOCK_TOKEN"]}" if ENV["HILLOCK_TOKEN"]

$stopping = false
$releasable_job = nil

# Your work goes here. The payload is {"text": "hello", "seconds": 1}.
def handle(payload)
  input = JSON.parse(payload)
  sleep input.fetch("seconds", 0)
  JSON.generate(text: input.fetch("text").upcase)
end

# Without a body, it is a GET.
def request_once(url, timeout, body)
  options = { use_ssl: url.scheme == "https", max_retries: 0,
              open_timeout: timeout, read_timeout: timeout, write_timeout: timeout }
  response = Net::HTTP.start(url.hostname, url.port, options) do |http|
    body ? http.post(url, body, HEADERS) : http.get(url, HEADERS)
  end

  raise IOError, "the response was cut off" if response.body.to_s.bytesize < response.content_length.to_i
  raise IOError, response.body if %w[429 502 503 504 507].include?(response.code)
  response
end

# Repeats the request until a gateway answers, so /v1/submit would need an idempotency key.
def request(path, timeout, body = "")
  request_once(URI(GATEWAYS.first + path), timeout, body)
rescue SystemCallError, IOError, SocketError, Timeout::Error, OpenSSL::SSL::SSLError => error
  warn "#{GATEWAYS.first}: #{error.message}"
  GATEWAYS.rotate!
  sleep 0.2
  exit if $stopping && path.start_with?("/v1/take")
  retry
end

def payload_of(task, timeout)
  payload = task["payload"]
  return payload.unpack1("m") if task["payload_base64"]
  return payload unless payload.is_a?(Hash)

  response = request("/v1/blobs/#{payload.fetch("blob")}/get", timeout, nil)
  raise response.body if response.code != "200"
  response.body
end

# Returns the route that ends the attempt, and its body.
def attempt(task, timeout)
  ["complete", handle(payload_of(task, timeout))]
rescue JSON::ParserError, KeyError => error
  ["fail?code=INVALID_INPUT", error.message]
rescue StandardError => error
  ["fail?code=TRANSIENT", error.full_message(highlight: false)]
end

# Renews the lease until the job has ended. Returns false if the lease has ended first.
def renew_during(job, lease, interval)
  until job.join(interval)
    renewal = request("#{lease}/extend", interval)
    return false if renewal.code == "409"

    job.kill if renewal.code == "200" && JSON.parse(renewal.body)["cancelled"]
  end
  true
end

def run(task)
  lease = "/v1/leases/#{task["lease"]}"
  interval = task["lease_ms"] / 3000.0
  job = Thread.new { attempt(task, interval) }
  $releasable_job = job unless task["never_again"] # a release would run an at-most-once task again

  unless renew_during(job, lease, interval)
    job.kill.join
    return
  end

  route, body = job.value || ["release", ""] # a killed job has no value
  response = request("#{lease}/#{route}", interval, body)
  warn "task #{task["id"]}: #{response.body}" if response.code != "200"
end

def stop
  $stopping = true
  Thread.new do
    sleep STOP_GRACE
    loop do # the last poll may still bring a task
      $releasable_job&.kill
      sleep 0.1
    end
  end
end

trap("TERM") { stop }
trap("INT") { stop }

# A poll is short and is never cut off, because its response may already have a task.
until $stopping
  response = request("/v1/take?type=demo.v1.Upper&name=ruby-#{Process.pid}&wait=5s", 20)
  case response.code
  when "200" then run(JSON.parse(response.body))
  when "204" then next
  else abort response.body
  end
end
