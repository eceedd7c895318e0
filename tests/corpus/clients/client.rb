# Calls with Net::HTTP. The README has the format of the jobs.
require "net/http"
require "openssl"

def connection(uri, identity, timeout)
  http = Net::HTTP.new(uri.host, uri.port, nil)
  http.use_ssl = uri.scheme == "https"
  http.ca_file = "ca.crt"
  http.read_timeout = http.open_timeout = timeout
  if identity != "none"
    http.cert = OpenSSL::X509::Certificate.new(File.read("#{identity}.crt"))
    http.key = OpenSSL::PKey.read(File.read("#{identity}.key"))
  end
  http
end

def call(http, url)
  http.start unless http.started?
  response = http.get(URI(url).path)
  "#{response.code} #{response.body}"
rescue StandardError => error
  "#{error.class} #{error.message}"
end

def run(host, _transport, identity, mode, timeout_ms, pause_ms, *urls)
  http = connection(URI(urls[0]), identity, timeout_ms.to_f / 1000)
  urls.each do |url|
    $stdout.write "#{host} #{call(http, url).split.join(' ')[0, 300]}\n"
    if mode == "idle"
      sleep 2
      http.finish
    end
    sleep mode == "idle" ? 0.5 : pause_ms.to_f / 1000
  end
  sleep 4 # The connection must outlast the capture.
end

$stdout.sync = true
$stdin.each_line { |line| Thread.new { run(*line.split) } }
