# Bunny: declares, binds, gets, publishes with confirms and consumes with acks, while its broker is killed. Bunny connects again by itself,
# to the next broker, and restores channels, queues, bindings and consumers.
#
# usage: bunny_client.rb NAME HOST:PORT...

require "bunny"
require "set"

FIRST, ALL, HELD = 50, 100, 10
name, *addresses = ARGV
$stdout.sync = true

connection = Bunny.new(addresses: addresses, network_recovery_interval: 0.1, continuation_timeout: 30_000, log_level: Logger::FATAL)
recovered = Queue.new
connection.after_recovery_completed { recovered << true }
connection.start
channel = connection.create_channel
channel.confirm_select
exchange = channel.direct(name, durable: true)
queue = channel.queue(name, durable: true).bind(exchange, routing_key: "number")
abort "a new queue is not empty" unless queue.pop == [nil, nil, nil]

lock = Mutex.new
seen = Set.new
sent_again = Set.new
note = lambda do |info, body|
  lock.synchronize do
    number = Integer(body)
    if seen.include?(number) && !info.redelivered && !sent_again.include?(number)
      abort "#{number} came twice, and the second time redelivered was false"
    end
    seen << number
  end
end

exchange.publish("0", routing_key: "number", mandatory: true)
abort "no confirm" unless channel.wait_for_confirms
info, _, body = queue.pop(manual_ack: true)
note.call(info, body)
channel.ack(info.delivery_tag)

(1...FIRST).each { |n| exchange.publish(n.to_s, routing_key: "number") }
abort "no confirm" unless channel.wait_for_confirms

held = Queue.new
killed = false
consuming = connection.create_channel
consuming.prefetch(HELD)
consuming.queue(name, durable: true).subscribe(manual_ack: true) do |i, _, b|
  note.call(i, b)
  if killed
    consuming.ack(i.delivery_tag)
  else
    held << i.delivery_tag
  end
end
tags = Array.new(HELD) { held.pop }
consuming.ack(tags[HELD / 2 - 1], true)
killed = true # what comes from now on is acknowledged
puts "kill #{connection.port}"
$stdin.gets
recovered.pop # Bunny would send a publish before its channel is open again, which every broker refuses

# Bunny gives up a confirm that was lost with its connection after the continuation timeout, in milliseconds. It has no setter for it.
connection.instance_variable_set(:@continuation_timeout, 3000)
(FIRST...ALL).each do |n|
  begin
    exchange.publish(n.to_s, routing_key: "number")
    raise "nack" unless channel.wait_for_confirms
  rescue StandardError # no confirm came in time
    lock.synchronize { sent_again << n }
    sleep 0.05
    retry
  end
end
connection.instance_variable_set(:@continuation_timeout, 30_000)
sleep 0.01 until lock.synchronize { seen.size == ALL }
queue.delete
exchange.delete
connection.close
puts "complete"
