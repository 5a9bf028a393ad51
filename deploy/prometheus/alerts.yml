# Alert rules for a cluster of Balsa brokers. `make alerts` checks them.
#
# What to do about each stands in the manual that every broker serves: runbook_url names the broker that the alert is about, or, where
# that one may be down or there is none, any broker that answers Prometheus.
#
# They expect the job "balsa" to scrape /metrics of every broker, and for BalsaGroupLag any job that scrapes /metrics/kafka of
# every broker. With several clusters in one Prometheus, add a label of the cluster to the jobs and to every max, sum and by.
groups:
  - name: balsa
    rules:
      - alert: BalsaBrokerDown
        expr: up{job="balsa"} == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Broker {{ $labels.instance }} does not answer Prometheus"
          description: "Its process has ended, its machine is gone, or nothing reaches its HTTP port."
          runbook_url: '{{ with query "up{job=\"balsa\"} == 1" }}http://{{ . | first | label "instance" }}/docs/alerts#balsabrokerdown{{ end }}'
      - alert: BalsaBrokerMissing
        expr: max(balsa_cluster_brokers - balsa_cluster_brokers_alive) > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} registered brokers are gone"
          description: "The others do not hear from them. Their partitions go on with one replica less."
          runbook_url: '{{ with query "up{job=\"balsa\"} == 1" }}http://{{ . | first | label "instance" }}/docs/alerts#balsabrokermissing{{ end }}'
      - alert: BalsaBrokerNotReady
        expr: balsa_broker_ready == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Broker {{ $labels.instance }} runs and does not serve"
          description: "Its /readyz says why: no controller, not registered, replicas being opened."
          runbook_url: "http://{{ $labels.instance }}/docs/alerts#balsabrokernotready"
      - alert: BalsaNoController
        expr: sum(balsa_controller_active) < 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "No broker is the controller"
          description: "Topics, settings and memberships cannot be changed; partitions that have leaders go on."
          runbook_url: '{{ with query "up{job=\"balsa\"} == 1" }}http://{{ . | first | label "instance" }}/docs/alerts#balsanocontroller{{ end }}'
      - alert: BalsaOfflinePartitions
        expr: max(balsa_cluster_offline_partitions) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} partitions can elect no leader"
          description: "Half of their replicas or more are on brokers that are gone. They can be neither written nor read."
          runbook_url: '{{ with query "up{job=\"balsa\"} == 1" }}http://{{ . | first | label "instance" }}/docs/alerts#balsaofflinepartitions{{ end }}'
      - alert: BalsaLeaderlessPartitions
        expr: max(balsa_cluster_leaderless_partitions) > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} partitions have no leader"
          description: "They can be neither written nor read."
          runbook_url: '{{ with query "up{job=\"balsa\"} == 1" }}http://{{ . | first | label "instance" }}/docs/alerts#balsaleaderlesspartitions{{ end }}'
      - alert: BalsaUnderMinISR
        expr: max(balsa_cluster_under_min_isr_partitions) > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} partitions have fewer in-sync replicas than min.insync.replicas"
          description: "Produce with acks=all is refused there."
          runbook_url: '{{ with query "up{job=\"balsa\"} == 1" }}http://{{ . | first | label "instance" }}/docs/alerts#balsaunderminisr{{ end }}'
      - alert: BalsaUnderReplicated
        expr: max(balsa_cluster_under_replicated_partitions) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} partitions are under-replicated"
          description: "Replicas are gone, or do not catch up: the next failure may stop a partition."
          runbook_url: '{{ with query "up{job=\"balsa\"} == 1" }}http://{{ . | first | label "instance" }}/docs/alerts#balsaunderreplicated{{ end }}'
      - alert: BalsaReplicasDamaged
        expr: balsa_broker_replicas{state="damaged"} > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} replicas on {{ $labels.instance }} are damaged and not rebuilt"
          description: "Damage is repaired from the other replicas by itself, within a minute for small ones. Something stands against it."
          runbook_url: "http://{{ $labels.instance }}/docs/alerts#balsareplicasdamaged"
      - alert: BalsaReplicasFailed
        expr: balsa_broker_replicas{state="failed"} > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} replicas on {{ $labels.instance }} do not open"
          description: "They are tried again every few seconds; the log and /v1/cluster say why."
          runbook_url: "http://{{ $labels.instance }}/docs/alerts#balsareplicasfailed"
      - alert: BalsaReplicasNeedRecovery
        expr: balsa_broker_replicas{state="needs-recovery"} > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} replicas on {{ $labels.instance }} rest after a loss of power"
          description: "They wait to hear from all replicas of their partitions before one of them may go on."
          runbook_url: "http://{{ $labels.instance }}/docs/alerts#balsareplicasneedrecovery"
      - alert: BalsaDataLoss
        expr: max(balsa_cluster_data_losses_total) - min_over_time(max(balsa_cluster_data_losses_total)[1h:1m]) > 0
        labels:
          severity: critical
        annotations:
          summary: "A partition went on without records that may have been acknowledged"
          description: "balsa partition list --http and /v1/cluster (data_losses) name it and the offsets."
          runbook_url: '{{ with query "up{job=\"balsa\"} == 1" }}http://{{ . | first | label "instance" }}/docs/alerts#balsadataloss{{ end }}'
      - alert: BalsaDiskFull
        expr: balsa_disk_full == 1
        labels:
          severity: critical
        annotations:
          summary: "Broker {{ $labels.instance }} refuses to be written to: its data disk is full"
          description: "Free space is below balsa.disk.min.free.bytes. Reads go on."
          runbook_url: "http://{{ $labels.instance }}/docs/alerts#balsadiskfull"
      - alert: BalsaDiskNearlyFull
        expr: (balsa_disk_free_bytes - balsa_disk_min_free_bytes) / balsa_disk_size_bytes < 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The data disk of {{ $labels.instance }} is nearly full"
          description: "Less than a tenth of the disk is left before produce is refused."
          runbook_url: "http://{{ $labels.instance }}/docs/alerts#balsadisknearlyfull"
      - alert: BalsaDiskFillsUp
        expr: predict_linear(balsa_disk_free_bytes[6h], 24 * 3600) < balsa_disk_min_free_bytes and balsa_disk_full == 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "The data disk of {{ $labels.instance }} is full in a day"
          description: "At the rate of the last six hours."
          runbook_url: "http://{{ $labels.instance }}/docs/alerts#balsadiskfillsup"
      - alert: BalsaSlowSync
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(balsa_disk_sync_duration_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Syncs take {{ $value | humanizeDuration }} on {{ $labels.instance }}"
          description: "The 99th percentile of fdatasync. Every acknowledgement waits for one on a majority."
          runbook_url: "http://{{ $labels.instance }}/docs/alerts#balsaslowsync"
      - alert: BalsaSyncFailed
        expr: increase(balsa_disk_sync_failures_total[15m]) > 0
        labels:
          severity: critical
        annotations:
          summary: "A sync failed on {{ $labels.instance }}"
          description: "The disk did not keep what was written. The replica has stopped and believes nothing of that file."
          runbook_url: "http://{{ $labels.instance }}/docs/alerts#balsasyncfailed"
      - alert: BalsaSlowProduce
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(balsa_kafka_request_duration_seconds_bucket{api="Produce"}[5m]))) > 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Produce takes {{ $value | humanizeDuration }} on {{ $labels.instance }}"
          description: "The 99th percentile, from the request read to the answer written."
          runbook_url: "http://{{ $labels.instance }}/docs/alerts#balsaslowproduce"
      - alert: BalsaManyElections
        expr: sum(increase(balsa_raft_term_changes_total[15m])) > 100 + 10 * max(balsa_cluster_partitions)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Partitions change their leaders again and again"
          description: "A broker that comes and goes, a network that drops, or a disk or machine that stands still for seconds."
          runbook_url: '{{ with query "up{job=\"balsa\"} == 1" }}http://{{ . | first | label "instance" }}/docs/alerts#balsamanyelections{{ end }}'
      - alert: BalsaLinkDown
        expr: balsa_transport_connected_brokers < balsa_cluster_brokers_alive - 1
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Broker {{ $labels.instance }} cannot connect to brokers that are alive"
          description: "Gossip reaches them, the cluster port does not: a firewall, or a wrong balsa.cluster.advertise."
          runbook_url: "http://{{ $labels.instance }}/docs/alerts#balsalinkdown"
      - alert: BalsaClockOff
        expr: balsa_broker_retention_suspended == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The clock of {{ $labels.instance }} is far from the others'"
          description: "Nothing is deleted by age there; the disk fills."
          runbook_url: "http://{{ $labels.instance }}/docs/alerts#balsaclockoff"
      - alert: BalsaReassignmentStuck
        expr: max(balsa_cluster_reassigning_partitions) > 0
        for: 6h
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} partitions have been moving for six hours"
          description: "A move that makes no progress, or very much data."
          runbook_url: '{{ with query "up{job=\"balsa\"} == 1" }}http://{{ . | first | label "instance" }}/docs/alerts#balsareassignmentstuck{{ end }}'
      - alert: BalsaCompactionFails
        expr: increase(balsa_compaction_failures_total[1h]) > 2
        labels:
          severity: warning
        annotations:
          summary: "Compaction fails on {{ $labels.instance }}"
          description: "Compacted topics grow with their history, __consumer_offsets among them."
          runbook_url: "http://{{ $labels.instance }}/docs/alerts#balsacompactionfails"
      - alert: BalsaTransactionsStuck
        expr: balsa_txn_markers_pending > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Markers of ended transactions on {{ $labels.instance }} are not written"
          description: "Consumers with read_committed wait behind them. A partition of the transaction has no leader."
          runbook_url: "http://{{ $labels.instance }}/docs/alerts#balsatransactionsstuck"
      - alert: BalsaConnectionsRefused
        expr: increase(balsa_kafka_connections_refused_total[5m]) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Broker {{ $labels.instance }} refuses connections of clients"
          description: "max.connections or max.connections.per.ip is reached."
          runbook_url: "http://{{ $labels.instance }}/docs/alerts#balsaconnectionsrefused"
      - alert: BalsaFewFiles
        expr: process_open_fds{job="balsa"} / process_max_fds{job="balsa"} > 0.8
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Broker {{ $labels.instance }} has four fifths of the files open that it may"
          description: "A partition that is to be opened above the limit fails."
          runbook_url: "http://{{ $labels.instance }}/docs/alerts#balsafewfiles"
      - alert: BalsaCertificateEnds
        expr: (balsa_certificate_expiry_timestamp_seconds - time()) / 86400 < 14
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The {{ $labels.file }} of listener {{ $labels.listener }} on {{ $labels.instance }} ends in {{ $value | printf \"%.0f\" }} days"
          description: "After that clients cannot connect, and a broker that restarts does not start."
          runbook_url: "http://{{ $labels.instance }}/docs/alerts#balsacertificateends"
      - alert: BalsaGroupLag
        expr: sum by (consumergroup, topic) (kafka_consumergroup_lag) > 10000 and sum by (consumergroup, topic) (delta(kafka_consumergroup_lag[10m])) >= 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Group {{ $labels.consumergroup }} is {{ $value }} records behind in {{ $labels.topic }}"
          description: "And does not catch up."
          runbook_url: '{{ with query "up{job=\"balsa\"} == 1" }}http://{{ . | first | label "instance" }}/docs/alerts#balsagrouplag{{ end }}'
      - alert: BalsaPublishersWait
        expr: max(balsa_queue_publish_wait_seconds) > 10
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Messages wait for {{ $value }} s to be stored in a queue"
          description: "Their publishers get no confirm. The queue has no leader, or the disk is full."
          runbook_url: '{{ with query "up{job=\"balsa\"} == 1" }}http://{{ . | first | label "instance" }}/docs/alerts#balsapublisherswait{{ end }}'
      - alert: BalsaQueueBacklog
        expr: sum(balsa_queue_ready_messages) > 100000 and sum(delta(balsa_queue_ready_messages[10m])) >= 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} messages wait in queues for a consumer"
          description: "And they do not become fewer."
          runbook_url: '{{ with query "up{job=\"balsa\"} == 1" }}http://{{ . | first | label "instance" }}/docs/alerts#balsaqueuebacklog{{ end }}'
      - alert: BalsaDeadLettersWait
        expr: sum(balsa_queue_dead_messages) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} dead letters find no queue that takes them"
          description: "They stay in their old queue, and are tried again every second."
          runbook_url: '{{ with query "up{job=\"balsa\"} == 1" }}http://{{ . | first | label "instance" }}/docs/alerts#balsadeadletterswait{{ end }}'
      - alert: BalsaDeadLettersDropped
        expr: sum(increase(balsa_queue_dead_letters_total{result="dropped"}[10m])) > 0
        labels:
          severity: warning
        annotations:
          summary: "Dead letters were dropped"
          description: "The dead-letter exchange of their queue does not exist, or passes them to no queue."
          runbook_url: '{{ with query "up{job=\"balsa\"} == 1" }}http://{{ . | first | label "instance" }}/docs/alerts#balsadeadlettersdropped{{ end }}'
