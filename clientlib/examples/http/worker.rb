# A worker for the type demo.v1.Upper. It needs only Ruby's standard library. Run: ruby worker.rb
%w[json net/http].each { |library| require library }

GATEWAYS = ENV.fetch("HILLOCK_GATEWAYS", "http://127.0.0.1:4336").split(",")
HEADERS = { "Content-Type" => "application/octet-stream", "Authorization" => ENV["HILLOCK_TOKEN"]&.then { "Bearer #{_1}" } }.compact
STOP = { grace: Float(ENV.fetch("STOP_GRACE", 20)) } # after SIGTERM, a task has so many seconds to finish, and is then released

# Your work goes here. The payload is {"text": "hello", "seconds": 1}.
def handle(payload)
  input = JSON.parse(payload)
  sleep input.fetch("seconds", 0)
  JSON.generate(text: input.fetch("text").upcase)
end

# Repeats the request until a gateway answers, so /v1/submit would need an idempotency key. Without a body, it is a GET.
def request(path, timeout, body = "")
  url = URI(GATEWAYS.first + path)
  options = { use_ssl: url.scheme == "https", open_timeout: timeout, read_timeout: timeout, write_timeout: timeout, max_retries: 0 }
  response = Net::HTTP.start(url.hostname, url.port, options) { |http| body ? http.post(url, body, HEADERS) : http.get(url, HEADERS) }
  raise IOError, "the response was cut off" if response.body.to_s.bytesize < response.content_length.to_i
  raise IOError, response.body if %w[429 502 503 504 507].include?(response.code)
  response
rescue SystemCallError, IOError, SocketError, Timeout::Error, OpenSSL::SSL::SSLError => error
  warn "#{GATEWAYS.rotate!.last}: #{error.message}"
  sleep 0.2
  STOP[:timer] && path.start_with?("/v1/take") ? exit : retry
end

# Returns the route that ends the attempt, and its body.
def attempt(task, timeout)
  payload = task["payload_base64"] ? task["payload"].unpack1("m") : task["payload"]
  payload = request("/v1/blobs/#{payload.fetch("blob")}/get", timeout, nil).tap(&:value).body if payload.is_a?(Hash)
  ["complete", handle(payload)]
rescue JSON::ParserError, KeyError => error
  ["fail?code=INVALID_INPUT", error.message]
rescue StandardError => error
  ["fail?code=TRANSIENT", error.full_message(highlight: false)]
end

def run(task)
  lease, interval = "/v1/leases/#{task["lease"]}", task["lease_ms"] / 3000.0
  job = Thread.new { attempt(task, interval) }
  STOP[:job] = job unless task["never_again"] # a release would run an at-most-once task again
  until job.join(interval)
    renewal = request("#{lease}/extend", interval)
    return job.kill.join if renewal.code == "409" # the lease has ended
    job.kill if renewal.code == "200" && JSON.parse(renewal.body)["cancelled"]
  end
  route, body = job.value || ["release", ""]
  response = request("#{lease}/#{route}", interval, body)
  warn "task #{task["id"]}: #{response.body}" if response.code != "200"
end

%w[TERM INT].each { |signal| trap(signal) { STOP[:timer] ||= Thread.new { sleep STOP[:grace]; STOP[:job]&.kill while sleep 0.1 } } }
until STOP[:timer] # a poll is short and is never cut off, because its response may already have a task
  response = request("/v1/take?type=demo.v1.Upper&name=ruby-#{Process.pid}&wait=5s", 20)
  abort response.body unless %w[200 204].include?(response.code)
  run JSON.parse(response.body) if response.code == "200"
end
