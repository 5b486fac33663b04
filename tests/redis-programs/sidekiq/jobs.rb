# The jobs and settings, for the client and for Sidekiq's process.
require "sidekiq"

url = ENV.fetch("REDIS_URL")
# Sidekiq 6 calls its client library in ways that the library warns of.
Redis.silence_deprecations = true if defined?(Redis.silence_deprecations)
Sidekiq.configure_client { |config| config.redis = {url: url} }
Sidekiq.configure_server { |config| config.redis = {url: url} }

class Note
  include Sidekiq::Worker

  def perform(number)
    Sidekiq.redis { |redis| redis.rpush("ran", number) }
  end
end

class Clock
  include Sidekiq::Worker
  sidekiq_options queue: "urgent"

  def perform
    Sidekiq.redis { |redis| redis.set("clock", Time.now.to_f) }
  end
end

class Flaky
  include Sidekiq::Worker
  sidekiq_options retry: 1
  # Sidekiq adds up to ten seconds.
  sidekiq_retry_in { 1 }

  def perform(name, failures)
    attempt = Sidekiq.redis { |redis| redis.hincrby("attempts", name, 1) }
    raise "planned failure" if attempt <= failures
  end
end
