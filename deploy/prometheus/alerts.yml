# Alert rules for a cluster of Balsa brokers. `make alerts` checks them.
#
# Every broker serves the manual, which has a runbook for each alert. runbook_url points to the broker that the alert is
# about. If that broker may be down, or the alert is about the whole cluster, it points to any broker that Prometheus
# can scrape.
#
# The rules expect the job "balsa" to scrape /metrics of every broker. BalsaGroupLag also needs a job that scrapes
# /metrics/kafka of every broker. If one Prometheus monitors several clusters, add a cluster label to the jobs and to
# every max, sum and by.
groups:
  - name: balsa
    rules:
      - alert: BalsaBrokerDown
        expr: up{job="balsa"} == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Prometheus cannot scrape broker {{ $labels.instance }}"
          description: "The broker process has exited, its machine is down, or its HTTP port is unreachable."
          runbook_url: '{{ with query "up{job=\"balsa\"} == 1" }}http://{{ . | first | label "instance" }}/docs/alerts#balsabrokerdown{{ end }}'
      - alert: BalsaNoBrokers
        expr: absent(up{job="balsa"})
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Prometheus finds no broker"
          description: "The job balsa has no target, so no other alert can fire. All pods may be pending or deleted."
          runbook_url: '{{ with query "up{job=\"balsa\"} == 1" }}http://{{ . | first | label "instance" }}/docs/alerts#balsanobrokers{{ end }}'
      - alert: BalsaBrokerMissing
        expr: max(balsa_cluster_brokers - balsa_cluster_brokers_alive) > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} registered brokers are down"
          description: "The other brokers cannot reach them. Their partitions continue with fewer replicas."
          runbook_url: '{{ with query "up{job=\"balsa\"} == 1" }}http://{{ . | first | label "instance" }}/docs/alerts#balsabrokermissing{{ end }}'
      - alert: BalsaBrokerNotReady
        expr: balsa_broker_ready == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Broker {{ $labels.instance }} is running but not ready"
          description: "Its /readyz gives the reason, for example that there is no controller, that it is not registered, or that it is still opening replicas."
          runbook_url: "http://{{ $labels.instance }}/docs/alerts#balsabrokernotready"
      - alert: BalsaBrokerWaitsToStop
        expr: balsa_broker_waiting_to_stop == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Broker {{ $labels.instance }} was told to stop, and still waits"
          description: "The cluster needs it, so it keeps its old version and settings. An update makes no progress."
          runbook_url: "http://{{ $labels.instance }}/docs/alerts#balsabrokerwaitstostop"
      - alert: BalsaNoController
        expr: sum(balsa_controller_active) < 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The cluster has no controller"
          description: "Topics, settings and cluster membership cannot be changed. Partitions that have a leader keep working."
          runbook_url: '{{ with query "up{job=\"balsa\"} == 1" }}http://{{ . | first | label "instance" }}/docs/alerts#balsanocontroller{{ end }}'
      - alert: BalsaOfflinePartitions
        expr: max(balsa_cluster_offline_partitions) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} partitions cannot elect a leader"
          description: "At least half of their replicas are on brokers that are down. These partitions can be neither written nor read."
          runbook_url: '{{ with query "up{job=\"balsa\"} == 1" }}http://{{ . | first | label "instance" }}/docs/alerts#balsaofflinepartitions{{ end }}'
      - alert: BalsaLeaderlessPartitions
        expr: max(balsa_cluster_leaderless_partitions) > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} partitions have no leader"
          description: "These partitions can be neither written nor read."
          runbook_url: '{{ with query "up{job=\"balsa\"} == 1" }}http://{{ . | first | label "instance" }}/docs/alerts#balsaleaderlesspartitions{{ end }}'
      - alert: BalsaUnderMinISR
        expr: max(balsa_cluster_under_min_isr_partitions) > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} partitions have fewer in-sync replicas than min.insync.replicas"
          description: "These partitions reject produce requests with acks=all."
          runbook_url: '{{ with query "up{job=\"balsa\"} == 1" }}http://{{ . | first | label "instance" }}/docs/alerts#balsaunderminisr{{ end }}'
      - alert: BalsaUnderReplicated
        expr: max(balsa_cluster_under_replicated_partitions) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} partitions are under-replicated"
          description: "Some replicas are down or lagging. Another failure may make a partition unavailable."
          runbook_url: '{{ with query "up{job=\"balsa\"} == 1" }}http://{{ . | first | label "instance" }}/docs/alerts#balsaunderreplicated{{ end }}'
      - alert: BalsaReplicasDamaged
        expr: balsa_broker_replicas{state="damaged"} > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} replicas on {{ $labels.instance }} are damaged and have not been rebuilt"
          description: "Damaged replicas are normally rebuilt from the other replicas, small ones within a minute. Something is blocking the repair."
          runbook_url: "http://{{ $labels.instance }}/docs/alerts#balsareplicasdamaged"
      - alert: BalsaReplicasFailed
        expr: balsa_broker_replicas{state="failed"} > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} replicas on {{ $labels.instance }} cannot be opened"
          description: "The broker retries every few seconds. Its log and /v1/cluster show the error."
          runbook_url: "http://{{ $labels.instance }}/docs/alerts#balsareplicasfailed"
      - alert: BalsaReplicasNeedRecovery
        expr: balsa_broker_replicas{state="needs-recovery"} > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} replicas on {{ $labels.instance }} are waiting for recovery after a power loss"
          description: "Their partitions resume only after all replicas have reported their state."
          runbook_url: "http://{{ $labels.instance }}/docs/alerts#balsareplicasneedrecovery"
      - alert: BalsaDataLoss
        # The second comparison is for a loss during an outage of more than an hour.
        expr: max(balsa_cluster_data_losses_total) - min_over_time(max(balsa_cluster_data_losses_total)[1h:1m]) > 0 or max(balsa_cluster_data_losses_total) - max(last_over_time(balsa_cluster_data_losses_total[7d] offset 1h)) > 0
        labels:
          severity: critical
        annotations:
          summary: "A partition resumed without records that may have been acknowledged"
          description: "balsa partition list --http and /v1/cluster (data_losses) show the partition and the offsets."
          runbook_url: '{{ with query "up{job=\"balsa\"} == 1" }}http://{{ . | first | label "instance" }}/docs/alerts#balsadataloss{{ end }}'
      - alert: BalsaDiskFull
        expr: balsa_disk_full == 1
        labels:
          severity: critical
        annotations:
          summary: "Broker {{ $labels.instance }} rejects writes because its data disk is full"
          description: "Free space is below balsa.disk.min.free.bytes. Reads still work."
          runbook_url: "http://{{ $labels.instance }}/docs/alerts#balsadiskfull"
      - alert: BalsaDiskNearlyFull
        expr: (balsa_disk_free_bytes - balsa_disk_min_free_bytes) / balsa_disk_size_bytes < 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The data disk of {{ $labels.instance }} is nearly full"
          description: "Less than 10% of the disk is left before the broker rejects writes."
          runbook_url: "http://{{ $labels.instance }}/docs/alerts#balsadisknearlyfull"
      - alert: BalsaDiskFillsUp
        expr: predict_linear(balsa_disk_free_bytes[6h], 24 * 3600) < balsa_disk_min_free_bytes and balsa_disk_full == 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "The data disk of {{ $labels.instance }} will be full within a day"
          description: "This estimate is based on the last six hours."
          runbook_url: "http://{{ $labels.instance }}/docs/alerts#balsadiskfillsup"
      - alert: BalsaSlowSync
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(balsa_disk_sync_duration_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Disk syncs take {{ $value | humanizeDuration }} on {{ $labels.instance }}"
          description: "This is the 99th percentile of fdatasync. Every acknowledgement waits for a sync on a majority of the replicas."
          runbook_url: "http://{{ $labels.instance }}/docs/alerts#balsaslowsync"
      - alert: BalsaSyncFailed
        expr: increase(balsa_disk_sync_failures_total[15m]) > 0
        labels:
          severity: critical
        annotations:
          summary: "A disk sync failed on {{ $labels.instance }}"
          description: "Written data may not have reached the disk. The affected replica has stopped and no longer trusts that file."
          runbook_url: "http://{{ $labels.instance }}/docs/alerts#balsasyncfailed"
      - alert: BalsaSlowProduce
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(balsa_kafka_request_duration_seconds_bucket{api="Produce"}[5m]))) > 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Produce requests take {{ $value | humanizeDuration }} on {{ $labels.instance }}"
          description: "This is the 99th percentile of the time from reading a request to writing its response."
          runbook_url: "http://{{ $labels.instance }}/docs/alerts#balsaslowproduce"
      - alert: BalsaManyElections
        expr: >-
          sum(increase(balsa_raft_term_changes_total[15m])) - (sum(increase(balsa_broker_replica_wakes_total[15m])) or vector(0))
          > 100 + 10 * max(balsa_cluster_partitions)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Partition leaders change frequently"
          description: "Typical causes are a broker that keeps restarting, packet loss, or a disk or machine that stalls for seconds."
          runbook_url: '{{ with query "up{job=\"balsa\"} == 1" }}http://{{ . | first | label "instance" }}/docs/alerts#balsamanyelections{{ end }}'
      - alert: BalsaLinkDown
        expr: balsa_transport_connected_brokers < balsa_cluster_brokers_alive - 1
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Broker {{ $labels.instance }} cannot connect to brokers that are alive"
          description: "Gossip reaches them, but their cluster port is unreachable. Check firewalls and balsa.cluster.advertise."
          runbook_url: "http://{{ $labels.instance }}/docs/alerts#balsalinkdown"
      - alert: BalsaClockOff
        expr: balsa_broker_retention_suspended == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The clock of {{ $labels.instance }} differs greatly from those of the other brokers"
          description: "Time-based retention is suspended on this broker, so its disk fills up."
          runbook_url: "http://{{ $labels.instance }}/docs/alerts#balsaclockoff"
      - alert: BalsaReassignmentStuck
        expr: max(balsa_cluster_reassigning_partitions) > 0
        for: 6h
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} partitions have been in reassignment for six hours"
          description: "A reassignment is stuck, or is moving a very large amount of data."
          runbook_url: '{{ with query "up{job=\"balsa\"} == 1" }}http://{{ . | first | label "instance" }}/docs/alerts#balsareassignmentstuck{{ end }}'
      - alert: BalsaCompactionFails
        expr: increase(balsa_compaction_failures_total[1h]) > 2
        labels:
          severity: warning
        annotations:
          summary: "Compaction is failing on {{ $labels.instance }}"
          description: "Compacted topics, including __consumer_offsets, keep growing."
          runbook_url: "http://{{ $labels.instance }}/docs/alerts#balsacompactionfails"
      - alert: BalsaTransactionsStuck
        expr: balsa_txn_markers_pending > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Broker {{ $labels.instance }} cannot write the markers of completed transactions"
          description: "Consumers with read_committed are blocked at these transactions. One of their partitions has no leader."
          runbook_url: "http://{{ $labels.instance }}/docs/alerts#balsatransactionsstuck"
      - alert: BalsaConnectionsRefused
        expr: increase(balsa_kafka_connections_refused_total[5m]) > 0 or increase(balsa_amqp_connections_refused_total[5m]) > 0 or increase(balsa_rocketmq_connections_refused_total[5m]) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Broker {{ $labels.instance }} is refusing client connections"
          description: "It has reached max.connections or max.connections.per.ip."
          runbook_url: "http://{{ $labels.instance }}/docs/alerts#balsaconnectionsrefused"
      - alert: BalsaMemoryExhausted
        expr: max_over_time(balsa_memory_admission_closed[5m]) == 1
        labels:
          severity: critical
        annotations:
          summary: "Broker {{ $labels.instance }} is nearly out of memory"
          description: "It slows all writes, and refuses new connections and consumers. Deliveries still work."
          runbook_url: "http://{{ $labels.instance }}/docs/alerts#balsamemoryexhausted"
      - alert: BalsaLedgersNearlyFull
        expr: balsa_memory_stored_bytes / balsa_memory_stored_limit_bytes > 0.75
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The queues' ledgers on {{ $labels.instance }} have used over 75% of their memory"
          description: "At 100%, delayed and prioritized messages are refused."
          runbook_url: "http://{{ $labels.instance }}/docs/alerts#balsaledgersnearlyfull"
      - alert: BalsaFewFiles
        expr: process_open_fds{job="balsa"} / process_max_fds{job="balsa"} > 0.8
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Broker {{ $labels.instance }} uses more than 80% of its open file limit"
          description: "Replicas fail to open once the limit is reached."
          runbook_url: "http://{{ $labels.instance }}/docs/alerts#balsafewfiles"
      - alert: BalsaCertificateEnds
        expr: (balsa_certificate_expiry_timestamp_seconds - time()) / 86400 < 14
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The {{ $labels.file }} of listener {{ $labels.listener }} on {{ $labels.instance }} expires in {{ $value | printf \"%.0f\" }} days"
          description: "After that, clients cannot connect and the broker cannot restart."
          runbook_url: "http://{{ $labels.instance }}/docs/alerts#balsacertificateends"
      - alert: BalsaMirrorBehind
        expr: max by (mirror) (balsa_mirror_age_seconds) > 60 or (max by (mirror) (balsa_mirror_age_seconds) > 0 and max by (mirror) (balsa_mirror_failing) == 1)
        for: 4m
        labels:
          severity: warning
        annotations:
          summary: "The last complete copy of mirror {{ $labels.mirror }} is {{ $value }} s old"
          description: "A failover could lose everything that the source has received since then."
          runbook_url: '{{ with query "up{job=\"balsa\"} == 1" }}http://{{ . | first | label "instance" }}/docs/alerts#balsamirrorbehind{{ end }}'
      - alert: BalsaMirrorIncomplete
        expr: max by (mirror) (balsa_mirror_left_out{severity="missing"}) > 0
        for: 4m
        labels:
          severity: warning
        annotations:
          summary: "Mirror {{ $labels.mirror }} does not copy {{ $value }} topics, groups or lists of ACLs"
          description: "They exist only in the source, and a failover would lose them."
          runbook_url: '{{ with query "up{job=\"balsa\"} == 1" }}http://{{ . | first | label "instance" }}/docs/alerts#balsamirrorincomplete{{ end }}'
      - alert: BalsaMirrorStopped
        expr: max by (mirror) (balsa_mirror_partitions{state="stopped"}) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Mirror {{ $labels.mirror }} has stopped copying {{ $value }} partitions"
          description: "Copying does not resume by itself."
          runbook_url: '{{ with query "up{job=\"balsa\"} == 1" }}http://{{ . | first | label "instance" }}/docs/alerts#balsamirrorstopped{{ end }}'
      - alert: BalsaMirrorMissedRecords
        expr: max by (mirror) (balsa_mirror_incomplete_partitions) > min by (mirror) (min_over_time(balsa_mirror_incomplete_partitions[1h]))
        labels:
          severity: warning
        annotations:
          summary: "Mirror {{ $labels.mirror }} lacks records or tombstones in {{ $value }} partitions"
          description: "The source deleted them before they were copied."
          runbook_url: '{{ with query "up{job=\"balsa\"} == 1" }}http://{{ . | first | label "instance" }}/docs/alerts#balsamirrormissedrecords{{ end }}'
      - alert: BalsaMirrorSourceWritten
        expr: max by (mirror) (balsa_mirror_stray_partitions) > 0
        labels:
          severity: critical
        annotations:
          summary: "The source of mirror {{ $labels.mirror }} has uncopied records in {{ $value }} promoted partitions"
          description: "A producer still writes to the source, or a failover left these records behind."
          runbook_url: '{{ with query "up{job=\"balsa\"} == 1" }}http://{{ . | first | label "instance" }}/docs/alerts#balsamirrorsourcewritten{{ end }}'
      - alert: BalsaGroupLag
        expr: sum by (consumergroup, topic) (kafka_consumergroup_lag) > 10000 and sum by (consumergroup, topic) (delta(kafka_consumergroup_lag[10m])) >= 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Group {{ $labels.consumergroup }} is {{ $value }} records behind in {{ $labels.topic }}"
          description: "The lag is not decreasing."
          runbook_url: '{{ with query "up{job=\"balsa\"} == 1" }}http://{{ . | first | label "instance" }}/docs/alerts#balsagrouplag{{ end }}'
      - alert: BalsaPublishersWait
        expr: max(balsa_queue_publish_wait_seconds) > 10
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Messages have been waiting for {{ $value }} s to be stored in a queue"
          description: "Their publishers receive no confirms. The queue has no leader, or a disk is full."
          runbook_url: '{{ with query "up{job=\"balsa\"} == 1" }}http://{{ . | first | label "instance" }}/docs/alerts#balsapublisherswait{{ end }}'
      - alert: BalsaHeldBack
        expr: balsa_holdup_seconds >= 10
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Broker {{ $labels.instance }} holds back {{ if $labels.queue }}the queue or topic {{ printf "%q" $labels.queue }}{{ else if $labels.client }}the client {{ printf "%q" $labels.client }}{{ else if eq $labels.reason "state_full" }}new stored state{{ else }}a queue or topic that Prometheus may not describe{{ end }}'
          description: "The reason is {{ $labels.reason }}. `balsa cluster status` explains it, and lists what else is held back."
          runbook_url: '{{ with query "up{job=\"balsa\"} == 1" }}http://{{ . | first | label "instance" }}/docs/alerts#balsaheldback{{ end }}'
      - alert: BalsaObjectStoreFails
        expr: balsa_remote_failing == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The object store does not work for broker {{ $labels.instance }}: {{ $labels.cause }}"
          description: "Writes and local reads continue. Backups, uploads and reads of old tiered records wait."
          runbook_url: "http://{{ $labels.instance }}/docs/alerts#balsaobjectstorefails"
      - alert: BalsaBackupTooOld
        expr: time() - (max(balsa_backup_last_complete_timestamp_seconds) or vector(0)) > 2 * max(balsa_backup_interval_seconds) + 600
        for: 30m
        labels:
          severity: critical
        annotations:
          summary: "The cluster has no recent complete backup"
          description: "At least two scheduled backups have failed, were partial, or have not finished."
          runbook_url: '{{ with query "up{job=\"balsa\"} == 1" }}http://{{ . | first | label "instance" }}/docs/alerts#balsabackuptooold{{ end }}'
      - alert: BalsaBackupPartial
        expr: max(balsa_backup_last_missing_partitions) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The last backup lacks {{ $value }} partitions"
          description: "They had no leader, their upload failed, or a tiered object is lost. The last complete backup is kept."
          runbook_url: '{{ with query "up{job=\"balsa\"} == 1" }}http://{{ . | first | label "instance" }}/docs/alerts#balsabackuppartial{{ end }}'
      - alert: BalsaBackupDamaged
        expr: max(balsa_backup_damaged_backups) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} backups cannot be restored completely"
          description: "Objects that they need are missing from the object store, or are damaged."
          runbook_url: '{{ with query "up{job=\"balsa\"} == 1" }}http://{{ . | first | label "instance" }}/docs/alerts#balsabackupdamaged{{ end }}'
      - alert: BalsaRestoreOnHold
        expr: max(balsa_backup_restore_held_topics) > 0 unless max(balsa_backup_restore_pending_partitions) > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} restored topics and queues are on hold"
          description: "Retention and TTLs do not apply to them until they are resumed."
          runbook_url: '{{ with query "up{job=\"balsa\"} == 1" }}http://{{ . | first | label "instance" }}/docs/alerts#balsarestoreonhold{{ end }}'
      - alert: BalsaUploadsWait
        expr: time() - (balsa_tiered_pending_since_timestamp_seconds > 0) > 900
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Tiered topics on broker {{ $labels.instance }} are not being uploaded"
          description: "Their records stay on disk until they are in the object store, so the disk may fill up."
          runbook_url: "http://{{ $labels.instance }}/docs/alerts#balsauploadswait"
      - alert: BalsaObjectUnreadable
        expr: balsa_tiered_unreadable_objects > 0
        labels:
          severity: critical
        annotations:
          summary: "Broker {{ $labels.instance }} cannot read {{ $value }} objects of tiered topics"
          description: "The objects are missing or damaged. Their consumers get errors, and skip nothing."
          runbook_url: "http://{{ $labels.instance }}/docs/alerts#balsaobjectunreadable"
      - alert: BalsaQueueBacklog
        expr: sum(balsa_queue_ready_messages) > 100000 and sum(delta(balsa_queue_ready_messages[10m])) >= 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} messages are waiting in queues for a consumer"
          description: "The backlog is not decreasing."
          runbook_url: '{{ with query "up{job=\"balsa\"} == 1" }}http://{{ . | first | label "instance" }}/docs/alerts#balsaqueuebacklog{{ end }}'
      - alert: BalsaDeadLettersWait
        expr: sum(balsa_queue_dead_messages) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} dead-lettered messages are not accepted by any queue"
          description: "They stay in their original queue, and the broker retries every second."
          runbook_url: '{{ with query "up{job=\"balsa\"} == 1" }}http://{{ . | first | label "instance" }}/docs/alerts#balsadeadletterswait{{ end }}'
      - alert: BalsaDeadLettersDropped
        expr: sum(increase(balsa_queue_dead_letters_total{result="dropped"}[10m])) > 0
        labels:
          severity: warning
        annotations:
          summary: "Dead-lettered messages were dropped"
          description: "The dead-letter exchange of their queue does not exist, or routes them to no queue."
          runbook_url: '{{ with query "up{job=\"balsa\"} == 1" }}http://{{ . | first | label "instance" }}/docs/alerts#balsadeadlettersdropped{{ end }}'
