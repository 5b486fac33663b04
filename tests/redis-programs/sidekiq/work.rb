# Sidekiq with five threads, watched through the API that its dashboard uses.
require_relative "jobs"
require "sidekiq/api"

PATIENCE_SECS = 40

def equal(found, expected)
  raise "found #{found.inspect}, expected #{expected.inspect}" unless found == expected
end

def wait_for
  deadline = Time.now + PATIENCE_SECS
  until (value = yield)
    raise "waited in vain" if Time.now > deadline
    sleep 0.1
  end
  value
end

def check(name)
  yield
  puts "  ok #{name}"
end

$stdout.sync = true
puts "Sidekiq #{Sidekiq::VERSION}, Ruby #{RUBY_VERSION}"

check "queues" do
  ids = Sidekiq::Client.push_bulk("class" => Note, "args" => (0..500).map { |n| [n] })
  Sidekiq::Queue.new.find_job(ids.last).delete
  equal Sidekiq::Stats.new.queues, {"default" => 500}
  equal Sidekiq::Queue.new.map(&:jid), ids.first(500).reverse
end

worker = spawn("sidekiq", "-r", "#{__dir__}/jobs.rb", "-C", "#{__dir__}/sidekiq.yml",
  [:out, :err] => "workers.log")
Flaky.perform_async("mended", 1)
lost = Flaky.perform_async("lost", 2)

check "heartbeat" do
  equal wait_for { Sidekiq::ProcessSet.new.first }["pid"], worker
end

check "scheduled jobs" do
  due = Time.now + 1
  Clock.perform_at(due)
  distant = Note.perform_in(3600, 500)
  raise "too early" if wait_for { Sidekiq.redis { |redis| redis.get("clock") } }.to_f < due.to_f
  equal Sidekiq::ScheduledSet.new.map(&:jid), [distant]
  Sidekiq::ScheduledSet.new.find_job(distant).add_to_queue
end

check "retries and dead jobs" do
  dead = wait_for { Sidekiq::DeadSet.new.first }
  equal [dead.jid, dead["error_message"]], [lost, "planned failure"]
  dead.retry
  wait_for { Sidekiq.redis { |redis| redis.hmget("attempts", "mended", "lost") } == %w[2 3] }
end

check "statistics" do
  wait_for { Sidekiq::Stats.new.processed >= 507 }
  Process.kill("TERM", worker)
  equal Process.wait2(worker).last.exitstatus, 0
  stats = Sidekiq::Stats.new
  equal [stats.processed, stats.failed, stats.processes_size], [507, 3, 0]
  equal [stats.enqueued, stats.scheduled_size, stats.retry_size, stats.dead_size], [0, 0, 0, 0]
  equal Sidekiq::Stats::History.new(2).processed.values.sum, 507
end

check "every job once" do
  equal Sidekiq.redis { |redis| redis.lrange("ran", 0, -1) }.map(&:to_i).sort, (0..500).to_a
end
