# A worker for the type demo.v1.Upper. It needs only Ruby's standard library. Run: ruby worker.rb
require "json"
require "net/http"

GATEWAYS = ENV.fetch("HILLOCK_GATEWAYS", "http://127.0.0.1:4336").split(",")
HEADERS = { "Content-Type" => "application/octet-stream" }
HEADERS["Authorization"] = "Bearer #{ENV["HILLOCK_TOKEN"]}" if ENV["HILLOCK_TOKEN"]

# Your work goes here. The payload is {"text": "hello", "seconds": 1}.
def handle(payload)
  input = JSON.parse(payload)
  sleep input.fetch("seconds", 0)
  JSON.generate(text: input.fetch("text").upcase)
end

# Every request is safe to repeat, at any gateway. Without a body, it is a GET.
def request(path, body = "")
  loop do
    begin
      url = URI(GATEWAYS.first + path)
      response = body ? Net::HTTP.post(url, body, HEADERS) : Net::HTTP.get_response(url, HEADERS)
      cut_off = response.body.to_s.bytesize < response.content_length.to_i
      return response unless cut_off || %w[429 502 503 504 507].include?(response.code)
    rescue SystemCallError, IOError, SocketError, Timeout::Error, OpenSSL::SSL::SSLError => error
      warn error.message
    end
    GATEWAYS.rotate!
    sleep 0.2
  end
end

# Returns the route that ends the attempt, and its body.
def attempt(payload)
  payload = request("/v1/blobs/#{payload.fetch("blob")}/get", nil).tap(&:value).body if payload.is_a?(Hash)
  ["complete", handle(payload)]
rescue JSON::ParserError, KeyError => error
  ["fail?code=INVALID_INPUT", error.message]
rescue StandardError => error
  ["fail?code=TRANSIENT", error.full_message(highlight: false)]
end

loop do
  response = request("/v1/take?type=demo.v1.Upper&name=ruby-#{Process.pid}")
  next if response.code == "204"
  abort response.body if response.code != "200"

  task = JSON.parse(response.body)
  lease = "/v1/leases/#{task["lease"]}"
  job = Thread.new { attempt(task["payload"]) }
  until job.join(task["lease_ms"] / 3000.0)
    renewal = request("#{lease}/extend")
    job.kill if renewal.code != "200" || JSON.parse(renewal.body)["cancelled"]
  end

  route, body = job.value || ["release", ""]
  response = request("#{lease}/#{route}", body)
  warn "task #{task["id"]}: #{response.body}" if response.code != "200"
end
