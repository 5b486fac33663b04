:concurrency: 5
:poll_interval_average: 0.2
:queues: [urgent, default]
