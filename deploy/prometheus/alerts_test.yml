# Unit tests of alerts.yml, run by `make alerts`. Each alert must fire with its exact texts, and not too early. Alerts
# whose condition is more than a threshold also have a case in which they must not fire. integration/alerts causes the
# real faults.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: BalsaBrokerDown fires
    interval: 1m
    input_series:
      - {series: 'up{job="balsa",instance="up:9644"}', values: '1x1000'}
      - {series: 'up{job="balsa",instance="a:9644"}', values: '1x4 0x20'}
    alert_rule_test:
      - {eval_time: 4m, alertname: BalsaBrokerDown, exp_alerts: []}
      - eval_time: 7m
        alertname: BalsaBrokerDown
        exp_alerts:
          - exp_labels: {severity: 'critical', instance: 'a:9644', job: 'balsa'}
            exp_annotations:
              summary: 'Prometheus cannot scrape broker a:9644'
              description: 'The broker process has exited, its machine is down, or its HTTP port is unreachable.'
              runbook_url: 'http://up:9644/docs/alerts#balsabrokerdown'
  - name: BalsaNoBrokers fires
    interval: 1m
    input_series:
      - {series: 'up{job="balsa",instance="a:9644"}', values: '1x9 stale'}
    alert_rule_test:
      - {eval_time: 12m, alertname: BalsaNoBrokers, exp_alerts: []}
      - eval_time: 16m
        alertname: BalsaNoBrokers
        exp_alerts:
          - exp_labels: {severity: 'critical', job: 'balsa'}
            exp_annotations:
              summary: 'Prometheus finds no broker'
              description: 'The job balsa has no target, so no other alert can fire. All pods may be pending or deleted.'
              runbook_url: ''
  - name: BalsaBrokerMissing fires
    interval: 1m
    input_series:
      - {series: 'up{job="balsa",instance="up:9644"}', values: '1x1000'}
      - {series: 'balsa_cluster_brokers{instance="a:9644"}', values: '3x30'}
      - {series: 'balsa_cluster_brokers_alive{instance="a:9644"}', values: '3x4 2x20'}
    alert_rule_test:
      - {eval_time: 4m, alertname: BalsaBrokerMissing, exp_alerts: []}
      - eval_time: 8m
        alertname: BalsaBrokerMissing
        exp_alerts:
          - exp_labels: {severity: 'critical'}
            exp_annotations:
              summary: '1 registered brokers are down'
              description: 'The other brokers cannot reach them. Their partitions continue with fewer replicas.'
              runbook_url: 'http://up:9644/docs/alerts#balsabrokermissing'
  - name: BalsaBrokerNotReady fires
    interval: 1m
    input_series:
      - {series: 'balsa_broker_ready{instance="a:9644"}', values: '1x4 0x20'}
    alert_rule_test:
      - {eval_time: 8m, alertname: BalsaBrokerNotReady, exp_alerts: []}
      - eval_time: 12m
        alertname: BalsaBrokerNotReady
        exp_alerts:
          - exp_labels: {severity: 'warning', instance: 'a:9644'}
            exp_annotations:
              summary: 'Broker a:9644 is running but not ready'
              description: 'Its /readyz gives the reason, for example that there is no controller, that it is not registered, or that it is still opening replicas.'
              runbook_url: 'http://a:9644/docs/alerts#balsabrokernotready'
  - name: BalsaBrokerWaitsToStop fires
    interval: 1m
    input_series:
      - {series: 'balsa_broker_waiting_to_stop{instance="a:9644"}', values: '0x4 1x20'}
    alert_rule_test:
      - {eval_time: 13m, alertname: BalsaBrokerWaitsToStop, exp_alerts: []}
      - eval_time: 17m
        alertname: BalsaBrokerWaitsToStop
        exp_alerts:
          - exp_labels: {severity: 'warning', instance: 'a:9644'}
            exp_annotations:
              summary: 'Broker a:9644 was told to stop, and still waits'
              description: 'The cluster needs it, so it keeps its old version and settings. An update makes no progress.'
              runbook_url: 'http://a:9644/docs/alerts#balsabrokerwaitstostop'
  - name: BalsaNoController fires
    interval: 1m
    input_series:
      - {series: 'up{job="balsa",instance="up:9644"}', values: '1x1000'}
      - {series: 'balsa_controller_active{instance="a:9644"}', values: '1x4 0x20'}
      - {series: 'balsa_controller_active{instance="b:9644"}', values: '0x30'}
    alert_rule_test:
      - {eval_time: 4m, alertname: BalsaNoController, exp_alerts: []}
      - eval_time: 7m
        alertname: BalsaNoController
        exp_alerts:
          - exp_labels: {severity: 'critical'}
            exp_annotations:
              summary: 'The cluster has no controller'
              description: 'Topics, settings and cluster membership cannot be changed. Partitions that have a leader keep working.'
              runbook_url: 'http://up:9644/docs/alerts#balsanocontroller'
  - name: BalsaNoController stays silent
    interval: 1m
    input_series:
      - {series: 'balsa_controller_active{instance="a:9644"}', values: '1x30 0x30'}
      - {series: 'balsa_controller_active{instance="b:9644"}', values: '0x30 1x30'}
    alert_rule_test:
      - {eval_time: 25m, alertname: BalsaNoController, exp_alerts: []}
      - {eval_time: 32m, alertname: BalsaNoController, exp_alerts: []}
      - {eval_time: 59m, alertname: BalsaNoController, exp_alerts: []}
  - name: BalsaOfflinePartitions fires
    interval: 1m
    input_series:
      - {series: 'up{job="balsa",instance="up:9644"}', values: '1x1000'}
      - {series: 'balsa_cluster_offline_partitions{instance="a:9644"}', values: '0x4 7x20'}
      - {series: 'balsa_cluster_offline_partitions{instance="b:9644"}', values: '0x30'}
    alert_rule_test:
      - {eval_time: 4m, alertname: BalsaOfflinePartitions, exp_alerts: []}
      - eval_time: 7m
        alertname: BalsaOfflinePartitions
        exp_alerts:
          - exp_labels: {severity: 'critical'}
            exp_annotations:
              summary: '7 partitions cannot elect a leader'
              description: 'At least half of their replicas are on brokers that are down. These partitions can be neither written nor read.'
              runbook_url: 'http://up:9644/docs/alerts#balsaofflinepartitions'
  - name: BalsaLeaderlessPartitions fires
    interval: 1m
    input_series:
      - {series: 'up{job="balsa",instance="up:9644"}', values: '1x1000'}
      - {series: 'balsa_cluster_leaderless_partitions{instance="a:9644"}', values: '0x4 7x20'}
    alert_rule_test:
      - {eval_time: 6m, alertname: BalsaLeaderlessPartitions, exp_alerts: []}
      - eval_time: 8m
        alertname: BalsaLeaderlessPartitions
        exp_alerts:
          - exp_labels: {severity: 'critical'}
            exp_annotations:
              summary: '7 partitions have no leader'
              description: 'These partitions can be neither written nor read.'
              runbook_url: 'http://up:9644/docs/alerts#balsaleaderlesspartitions'
  - name: BalsaUnderMinISR fires
    interval: 1m
    input_series:
      - {series: 'up{job="balsa",instance="up:9644"}', values: '1x1000'}
      - {series: 'balsa_cluster_under_min_isr_partitions{instance="a:9644"}', values: '0x4 7x20'}
    alert_rule_test:
      - {eval_time: 6m, alertname: BalsaUnderMinISR, exp_alerts: []}
      - eval_time: 8m
        alertname: BalsaUnderMinISR
        exp_alerts:
          - exp_labels: {severity: 'critical'}
            exp_annotations:
              summary: '7 partitions have fewer in-sync replicas than min.insync.replicas'
              description: 'These partitions reject produce requests with acks=all.'
              runbook_url: 'http://up:9644/docs/alerts#balsaunderminisr'
  - name: BalsaUnderReplicated fires
    interval: 1m
    input_series:
      - {series: 'up{job="balsa",instance="up:9644"}', values: '1x1000'}
      - {series: 'balsa_cluster_under_replicated_partitions{instance="a:9644"}', values: '0x4 7x30'}
    alert_rule_test:
      - {eval_time: 12m, alertname: BalsaUnderReplicated, exp_alerts: []}
      - eval_time: 16m
        alertname: BalsaUnderReplicated
        exp_alerts:
          - exp_labels: {severity: 'warning'}
            exp_annotations:
              summary: '7 partitions are under-replicated'
              description: 'Some replicas are down or lagging. Another failure may make a partition unavailable.'
              runbook_url: 'http://up:9644/docs/alerts#balsaunderreplicated'
  - name: BalsaReplicasDamaged fires
    interval: 1m
    input_series:
      - {series: 'balsa_broker_replicas{state="damaged",instance="a:9644"}', values: '0x4 2x30'}
      - {series: 'balsa_broker_replicas{state="open",instance="a:9644"}', values: '9x40'}
    alert_rule_test:
      - {eval_time: 12m, alertname: BalsaReplicasDamaged, exp_alerts: []}
      - eval_time: 16m
        alertname: BalsaReplicasDamaged
        exp_alerts:
          - exp_labels: {severity: 'warning', instance: 'a:9644', state: 'damaged'}
            exp_annotations:
              summary: '2 replicas on a:9644 are damaged and have not been rebuilt'
              description: 'Damaged replicas are normally rebuilt from the other replicas, small ones within a minute. Something is blocking the repair.'
              runbook_url: 'http://a:9644/docs/alerts#balsareplicasdamaged'
  - name: BalsaReplicasFailed fires
    interval: 1m
    input_series:
      - {series: 'balsa_broker_replicas{state="failed",instance="a:9644"}', values: '0x4 2x30'}
    alert_rule_test:
      - {eval_time: 8m, alertname: BalsaReplicasFailed, exp_alerts: []}
      - eval_time: 11m
        alertname: BalsaReplicasFailed
        exp_alerts:
          - exp_labels: {severity: 'warning', instance: 'a:9644', state: 'failed'}
            exp_annotations:
              summary: '2 replicas on a:9644 cannot be opened'
              description: 'The broker retries every few seconds. Its log and /v1/cluster show the error.'
              runbook_url: 'http://a:9644/docs/alerts#balsareplicasfailed'
  - name: BalsaReplicasNeedRecovery fires
    interval: 1m
    input_series:
      - {series: 'balsa_broker_replicas{state="needs-recovery",instance="a:9644"}', values: '0x4 2x30'}
    alert_rule_test:
      - {eval_time: 8m, alertname: BalsaReplicasNeedRecovery, exp_alerts: []}
      - eval_time: 11m
        alertname: BalsaReplicasNeedRecovery
        exp_alerts:
          - exp_labels: {severity: 'critical', instance: 'a:9644', state: 'needs-recovery'}
            exp_annotations:
              summary: '2 replicas on a:9644 are waiting for recovery after a power loss'
              description: 'Their partitions resume only after all replicas have reported their state.'
              runbook_url: 'http://a:9644/docs/alerts#balsareplicasneedrecovery'
  - name: BalsaDataLoss fires
    interval: 1m
    input_series:
      - {series: 'up{job="balsa",instance="up:9644"}', values: '1x1000'}
      - {series: 'balsa_cluster_data_losses_total{instance="a:9644"}', values: '3x4 4x90'}
    alert_rule_test:
      - {eval_time: 4m, alertname: BalsaDataLoss, exp_alerts: []}
      - eval_time: 6m
        alertname: BalsaDataLoss
        exp_alerts:
          - exp_labels: {severity: 'critical'}
            exp_annotations:
              summary: 'A partition resumed without records that may have been acknowledged'
              description: 'balsa partition list --http and /v1/cluster (data_losses) show the partition and the offsets.'
              runbook_url: 'http://up:9644/docs/alerts#balsadataloss'
  - name: BalsaDataLoss fires after a long outage
    interval: 1m
    input_series:
      - {series: 'up{job="balsa",instance="up:9644"}', values: '1x1000'}
      - {series: 'balsa_cluster_data_losses_total{instance="a:9644"}', values: '0x9 _x90 1x90'}
    alert_rule_test:
      - eval_time: 102m
        alertname: BalsaDataLoss
        exp_alerts:
          - exp_labels: {severity: 'critical'}
            exp_annotations:
              summary: 'A partition resumed without records that may have been acknowledged'
              description: 'balsa partition list --http and /v1/cluster (data_losses) show the partition and the offsets.'
              runbook_url: 'http://up:9644/docs/alerts#balsadataloss'
      - {eval_time: 170m, alertname: BalsaDataLoss, exp_alerts: []}
  - name: BalsaConnectionsRefused fires for AMQP
    interval: 1m
    input_series:
      - {series: 'balsa_amqp_connections_refused_total{instance="a:9644"}', values: '0+1x20'}
    alert_rule_test:
      - eval_time: 10m
        alertname: BalsaConnectionsRefused
        exp_alerts:
          - exp_labels: {severity: 'warning', instance: 'a:9644'}
            exp_annotations:
              summary: 'Broker a:9644 is refusing client connections'
              description: 'It has reached max.connections or max.connections.per.ip.'
              runbook_url: 'http://a:9644/docs/alerts#balsaconnectionsrefused'
  - name: BalsaDataLoss stays silent
    interval: 1m
    input_series:
      - {series: 'balsa_cluster_data_losses_total{instance="a:9644"}', values: '4x60'}
      - {series: 'balsa_cluster_data_losses_total{instance="b:9644"}', values: '_x30 4x30'}
    alert_rule_test:
      - {eval_time: 25m, alertname: BalsaDataLoss, exp_alerts: []}
      - {eval_time: 32m, alertname: BalsaDataLoss, exp_alerts: []}
      - {eval_time: 59m, alertname: BalsaDataLoss, exp_alerts: []}
  - name: BalsaDataLoss stays silent when a topic that had one is deleted
    interval: 1m
    input_series:
      - {series: 'balsa_cluster_data_losses_total{instance="a:9644"}', values: '6x10 5x60'}
      - {series: 'balsa_cluster_data_losses_total{instance="b:9644"}', values: '6x11 5x60'}
    alert_rule_test:
      - {eval_time: 12m, alertname: BalsaDataLoss, exp_alerts: []}
      - {eval_time: 40m, alertname: BalsaDataLoss, exp_alerts: []}
  - name: BalsaDiskFull fires
    interval: 1m
    input_series:
      - {series: 'balsa_disk_full{instance="a:9644"}', values: '0x4 1x20'}
    alert_rule_test:
      - {eval_time: 4m, alertname: BalsaDiskFull, exp_alerts: []}
      - eval_time: 5m
        alertname: BalsaDiskFull
        exp_alerts:
          - exp_labels: {severity: 'critical', instance: 'a:9644'}
            exp_annotations:
              summary: 'Broker a:9644 rejects writes because its data disk is full'
              description: 'Free space is below balsa.disk.min.free.bytes. Reads still work.'
              runbook_url: 'http://a:9644/docs/alerts#balsadiskfull'
  - name: BalsaDiskNearlyFull fires
    interval: 1m
    input_series:
      - {series: 'balsa_disk_free_bytes{instance="a:9644"}', values: '50x4 14x30'}
      - {series: 'balsa_disk_min_free_bytes{instance="a:9644"}', values: '5x40'}
      - {series: 'balsa_disk_size_bytes{instance="a:9644"}', values: '100x40'}
    alert_rule_test:
      - {eval_time: 12m, alertname: BalsaDiskNearlyFull, exp_alerts: []}
      - eval_time: 16m
        alertname: BalsaDiskNearlyFull
        exp_alerts:
          - exp_labels: {severity: 'warning', instance: 'a:9644'}
            exp_annotations:
              summary: 'The data disk of a:9644 is nearly full'
              description: 'Less than 10% of the disk is left before the broker rejects writes.'
              runbook_url: 'http://a:9644/docs/alerts#balsadisknearlyfull'
  - name: BalsaDiskFillsUp fires
    interval: 1m
    input_series:
      - {series: 'balsa_disk_free_bytes{instance="a:9644"}', values: '100000-100x600'}
      - {series: 'balsa_disk_min_free_bytes{instance="a:9644"}', values: '5000x600'}
      - {series: 'balsa_disk_size_bytes{instance="a:9644"}', values: '200000x600'}
      - {series: 'balsa_disk_full{instance="a:9644"}', values: '0x600'}
    alert_rule_test:
      - {eval_time: 30m, alertname: BalsaDiskFillsUp, exp_alerts: []}
      - eval_time: 120m
        alertname: BalsaDiskFillsUp
        exp_alerts:
          - exp_labels: {severity: 'warning', instance: 'a:9644'}
            exp_annotations:
              summary: 'The data disk of a:9644 will be full within a day'
              description: 'This estimate is based on the last six hours.'
              runbook_url: 'http://a:9644/docs/alerts#balsadiskfillsup'
  - name: BalsaDiskFillsUp stays silent
    interval: 1m
    input_series:
      - {series: 'balsa_disk_free_bytes{instance="a:9644"}', values: '100000-1x600'}
      - {series: 'balsa_disk_min_free_bytes{instance="a:9644"}', values: '5000x600'}
      - {series: 'balsa_disk_full{instance="a:9644"}', values: '0x600'}
    alert_rule_test:
      - {eval_time: 25m, alertname: BalsaDiskFillsUp, exp_alerts: []}
      - {eval_time: 32m, alertname: BalsaDiskFillsUp, exp_alerts: []}
      - {eval_time: 59m, alertname: BalsaDiskFillsUp, exp_alerts: []}
  - name: BalsaSlowSync fires
    interval: 1m
    input_series:
      - {series: 'balsa_disk_sync_duration_seconds_bucket{instance="a:9644",le="0.0729"}', values: '0+1x60'}
      - {series: 'balsa_disk_sync_duration_seconds_bucket{instance="a:9644",le="0.2187"}', values: '0+100x60'}
      - {series: 'balsa_disk_sync_duration_seconds_bucket{instance="a:9644",le="+Inf"}', values: '0+100x60'}
    alert_rule_test:
      - {eval_time: 8m, alertname: BalsaSlowSync, exp_alerts: []}
      - eval_time: 20m
        alertname: BalsaSlowSync
        exp_alerts:
          - exp_labels: {severity: 'warning', instance: 'a:9644'}
            exp_annotations:
              summary: 'Disk syncs take 217.2ms on a:9644'
              description: 'This is the 99th percentile of fdatasync. Every acknowledgement waits for a sync on a majority of the replicas.'
              runbook_url: 'http://a:9644/docs/alerts#balsaslowsync'
  - name: BalsaSyncFailed fires
    interval: 1m
    input_series:
      - {series: 'balsa_disk_sync_failures_total{instance="a:9644"}', values: '0x4 1x20'}
    alert_rule_test:
      - {eval_time: 4m, alertname: BalsaSyncFailed, exp_alerts: []}
      - eval_time: 6m
        alertname: BalsaSyncFailed
        exp_alerts:
          - exp_labels: {severity: 'critical', instance: 'a:9644'}
            exp_annotations:
              summary: 'A disk sync failed on a:9644'
              description: 'Written data may not have reached the disk. The affected replica has stopped and no longer trusts that file.'
              runbook_url: 'http://a:9644/docs/alerts#balsasyncfailed'
  - name: BalsaSlowProduce fires
    interval: 1m
    input_series:
      - {series: 'balsa_kafka_request_duration_seconds_bucket{api="Produce",instance="a:9644",le="0.256"}', values: '0+1x60'}
      - {series: 'balsa_kafka_request_duration_seconds_bucket{api="Produce",instance="a:9644",le="4.096"}', values: '0+100x60'}
      - {series: 'balsa_kafka_request_duration_seconds_bucket{api="Produce",instance="a:9644",le="+Inf"}', values: '0+100x60'}
      - {series: 'balsa_kafka_request_duration_seconds_bucket{api="Fetch",instance="a:9644",le="0.256"}', values: '0+1x60'}
      - {series: 'balsa_kafka_request_duration_seconds_bucket{api="Fetch",instance="a:9644",le="+Inf"}', values: '0+1x60'}
    alert_rule_test:
      - {eval_time: 8m, alertname: BalsaSlowProduce, exp_alerts: []}
      - eval_time: 20m
        alertname: BalsaSlowProduce
        exp_alerts:
          - exp_labels: {severity: 'warning', instance: 'a:9644'}
            exp_annotations:
              summary: 'Produce requests take 4.057s on a:9644'
              description: 'This is the 99th percentile of the time from reading a request to writing its response.'
              runbook_url: 'http://a:9644/docs/alerts#balsaslowproduce'
  - name: BalsaSlowProduce stays silent
    interval: 1m
    input_series:
      - {series: 'balsa_kafka_request_duration_seconds_bucket{api="Fetch",instance="a:9644",le="0.256"}', values: '0+1x60'}
      - {series: 'balsa_kafka_request_duration_seconds_bucket{api="Fetch",instance="a:9644",le="4.096"}', values: '0+100x60'}
      - {series: 'balsa_kafka_request_duration_seconds_bucket{api="Fetch",instance="a:9644",le="+Inf"}', values: '0+100x60'}
    alert_rule_test:
      - {eval_time: 25m, alertname: BalsaSlowProduce, exp_alerts: []}
      - {eval_time: 32m, alertname: BalsaSlowProduce, exp_alerts: []}
      - {eval_time: 59m, alertname: BalsaSlowProduce, exp_alerts: []}
  - name: BalsaManyElections fires
    interval: 1m
    input_series:
      - {series: 'up{job="balsa",instance="up:9644"}', values: '1x1000'}
      - {series: 'balsa_raft_term_changes_total{instance="a:9644"}', values: '0x4 0+20x40'}
      - {series: 'balsa_cluster_partitions{instance="a:9644"}', values: '3x60'}
    alert_rule_test:
      - {eval_time: 8m, alertname: BalsaManyElections, exp_alerts: []}
      - eval_time: 30m
        alertname: BalsaManyElections
        exp_alerts:
          - exp_labels: {severity: 'warning'}
            exp_annotations:
              summary: 'Partition leaders change frequently'
              description: 'Typical causes are a broker that keeps restarting, packet loss, or a disk or machine that stalls for seconds.'
              runbook_url: 'http://up:9644/docs/alerts#balsamanyelections'
  - name: BalsaManyElections stays silent
    interval: 1m
    input_series:
      - {series: 'balsa_raft_term_changes_total{instance="a:9644"}', values: '0x10 3000x60'}
      - {series: 'balsa_cluster_partitions{instance="a:9644"}', values: '1000x80'}
    alert_rule_test:
      - {eval_time: 25m, alertname: BalsaManyElections, exp_alerts: []}
      - {eval_time: 32m, alertname: BalsaManyElections, exp_alerts: []}
      - {eval_time: 59m, alertname: BalsaManyElections, exp_alerts: []}
  - name: BalsaLinkDown fires
    interval: 1m
    input_series:
      - {series: 'balsa_transport_connected_brokers{instance="a:9644"}', values: '2x4 1x20'}
      - {series: 'balsa_cluster_brokers_alive{instance="a:9644"}', values: '3x30'}
    alert_rule_test:
      - {eval_time: 6m, alertname: BalsaLinkDown, exp_alerts: []}
      - eval_time: 8m
        alertname: BalsaLinkDown
        exp_alerts:
          - exp_labels: {severity: 'warning', instance: 'a:9644'}
            exp_annotations:
              summary: 'Broker a:9644 cannot connect to brokers that are alive'
              description: 'Gossip reaches them, but their cluster port is unreachable. Check firewalls and balsa.cluster.advertise.'
              runbook_url: 'http://a:9644/docs/alerts#balsalinkdown'
  - name: BalsaClockOff fires
    interval: 1m
    input_series:
      - {series: 'balsa_broker_retention_suspended{instance="a:9644"}', values: '0x4 1x20'}
    alert_rule_test:
      - {eval_time: 8m, alertname: BalsaClockOff, exp_alerts: []}
      - eval_time: 11m
        alertname: BalsaClockOff
        exp_alerts:
          - exp_labels: {severity: 'warning', instance: 'a:9644'}
            exp_annotations:
              summary: 'The clock of a:9644 differs greatly from those of the other brokers'
              description: 'Time-based retention is suspended on this broker, so its disk fills up.'
              runbook_url: 'http://a:9644/docs/alerts#balsaclockoff'
  - name: BalsaReassignmentStuck fires
    interval: 1m
    input_series:
      - {series: 'up{job="balsa",instance="up:9644"}', values: '1x1000'}
      - {series: 'balsa_cluster_reassigning_partitions{instance="a:9644"}', values: '0x4 2x600'}
    alert_rule_test:
      - {eval_time: 300m, alertname: BalsaReassignmentStuck, exp_alerts: []}
      - eval_time: 370m
        alertname: BalsaReassignmentStuck
        exp_alerts:
          - exp_labels: {severity: 'warning'}
            exp_annotations:
              summary: '2 partitions have been in reassignment for six hours'
              description: 'A reassignment is stuck, or is moving a very large amount of data.'
              runbook_url: 'http://up:9644/docs/alerts#balsareassignmentstuck'
  - name: BalsaCompactionFails fires
    interval: 1m
    input_series:
      - {series: 'balsa_compaction_failures_total{instance="a:9644"}', values: '0x4 0+1x60'}
    alert_rule_test:
      - {eval_time: 5m, alertname: BalsaCompactionFails, exp_alerts: []}
      - eval_time: 30m
        alertname: BalsaCompactionFails
        exp_alerts:
          - exp_labels: {severity: 'warning', instance: 'a:9644'}
            exp_annotations:
              summary: 'Compaction is failing on a:9644'
              description: 'Compacted topics, including __consumer_offsets, keep growing.'
              runbook_url: 'http://a:9644/docs/alerts#balsacompactionfails'
  - name: BalsaTransactionsStuck fires
    interval: 1m
    input_series:
      - {series: 'balsa_txn_markers_pending{instance="a:9644"}', values: '0x4 2x30'}
    alert_rule_test:
      - {eval_time: 12m, alertname: BalsaTransactionsStuck, exp_alerts: []}
      - eval_time: 16m
        alertname: BalsaTransactionsStuck
        exp_alerts:
          - exp_labels: {severity: 'warning', instance: 'a:9644'}
            exp_annotations:
              summary: 'Broker a:9644 cannot write the markers of completed transactions'
              description: 'Consumers with read_committed are blocked at these transactions. One of their partitions has no leader.'
              runbook_url: 'http://a:9644/docs/alerts#balsatransactionsstuck'
  - name: BalsaConnectionsRefused fires
    interval: 1m
    input_series:
      - {series: 'balsa_kafka_connections_refused_total{instance="a:9644"}', values: '0x4 0+5x30'}
    alert_rule_test:
      - {eval_time: 8m, alertname: BalsaConnectionsRefused, exp_alerts: []}
      - eval_time: 14m
        alertname: BalsaConnectionsRefused
        exp_alerts:
          - exp_labels: {severity: 'warning', instance: 'a:9644'}
            exp_annotations:
              summary: 'Broker a:9644 is refusing client connections'
              description: 'It has reached max.connections or max.connections.per.ip.'
              runbook_url: 'http://a:9644/docs/alerts#balsaconnectionsrefused'
  - name: BalsaMemoryExhausted fires
    interval: 1m
    input_series:
      - {series: 'balsa_memory_admission_closed{instance="a:9644"}', values: '0x4 1 0x20'}
    alert_rule_test:
      - {eval_time: 4m, alertname: BalsaMemoryExhausted, exp_alerts: []}
      - eval_time: 8m
        alertname: BalsaMemoryExhausted
        exp_alerts:
          - exp_labels: {severity: 'critical', instance: 'a:9644'}
            exp_annotations:
              summary: 'Broker a:9644 is nearly out of memory'
              description: 'It slows all writes, and refuses new connections and consumers. Deliveries still work.'
              runbook_url: 'http://a:9644/docs/alerts#balsamemoryexhausted'
      - {eval_time: 11m, alertname: BalsaMemoryExhausted, exp_alerts: []}
  - name: BalsaLedgersNearlyFull fires
    interval: 1m
    input_series:
      - {series: 'balsa_memory_stored_bytes{instance="a:9644"}', values: '75x4 76x20'}
      - {series: 'balsa_memory_stored_limit_bytes{instance="a:9644"}', values: '100x30'}
    alert_rule_test:
      - {eval_time: 5m, alertname: BalsaLedgersNearlyFull, exp_alerts: []}
      - eval_time: 6m
        alertname: BalsaLedgersNearlyFull
        exp_alerts:
          - exp_labels: {severity: 'warning', instance: 'a:9644'}
            exp_annotations:
              summary: "The queues' ledgers on a:9644 have used over 75% of their memory"
              description: 'At 100%, delayed and prioritized messages are refused.'
              runbook_url: 'http://a:9644/docs/alerts#balsaledgersnearlyfull'
  - name: BalsaFewFiles fires
    interval: 1m
    input_series:
      - {series: 'process_open_fds{job="balsa",instance="a:9644"}', values: '10x4 900x30'}
      - {series: 'process_max_fds{job="balsa",instance="a:9644"}', values: '1000x40'}
    alert_rule_test:
      - {eval_time: 12m, alertname: BalsaFewFiles, exp_alerts: []}
      - eval_time: 16m
        alertname: BalsaFewFiles
        exp_alerts:
          - exp_labels: {severity: 'warning', instance: 'a:9644', job: 'balsa'}
            exp_annotations:
              summary: 'Broker a:9644 uses more than 80% of its open file limit'
              description: 'Replicas fail to open once the limit is reached.'
              runbook_url: 'http://a:9644/docs/alerts#balsafewfiles'
  - name: BalsaFewFiles stays silent
    interval: 1m
    input_series:
      - {series: 'process_open_fds{job="node",instance="a:9644"}', values: '990x60'}
      - {series: 'process_max_fds{job="node",instance="a:9644"}', values: '1000x60'}
    alert_rule_test:
      - {eval_time: 25m, alertname: BalsaFewFiles, exp_alerts: []}
      - {eval_time: 32m, alertname: BalsaFewFiles, exp_alerts: []}
      - {eval_time: 59m, alertname: BalsaFewFiles, exp_alerts: []}
  - name: BalsaCertificateEnds fires
    interval: 1m
    input_series:
      - {series: 'balsa_certificate_expiry_timestamp_seconds{instance="a:9644",listener="SSL",file="keystore"}', values: '1123200x40'}
      - {series: 'balsa_certificate_expiry_timestamp_seconds{instance="a:9644",listener="SSL",file="truststore"}', values: '1300000x40'}
    alert_rule_test:
      - {eval_time: 5m, alertname: BalsaCertificateEnds, exp_alerts: []}
      - eval_time: 12m
        alertname: BalsaCertificateEnds
        exp_alerts:
          - exp_labels: {severity: 'warning', instance: 'a:9644', listener: 'SSL', file: 'keystore'}
            exp_annotations:
              summary: 'The keystore of listener SSL on a:9644 expires in 13 days'
              description: 'After that, clients cannot connect and the broker cannot restart.'
              runbook_url: 'http://a:9644/docs/alerts#balsacertificateends'
  - name: BalsaMirrorBehind fires
    interval: 1m
    input_series:
      - {series: 'up{job="balsa",instance="up:9644"}', values: '1x1000'}
      - {series: 'balsa_mirror_age_seconds{instance="a:9644",mirror="old"}', values: '5x9 60+60x20'}
    alert_rule_test:
      - {eval_time: 14m, alertname: BalsaMirrorBehind, exp_alerts: []}
      - eval_time: 19m
        alertname: BalsaMirrorBehind
        exp_alerts:
          - exp_labels: {severity: 'warning', mirror: 'old'}
            exp_annotations:
              summary: 'The last complete copy of mirror old is 600 s old'
              description: 'A failover could lose everything that the source has received since then.'
              runbook_url: 'http://up:9644/docs/alerts#balsamirrorbehind'
  - name: BalsaMirrorIncomplete fires
    interval: 1m
    input_series:
      - {series: 'up{job="balsa",instance="up:9644"}', values: '1x1000'}
      - {series: 'balsa_mirror_left_out{instance="a:9644",mirror="old",severity="missing"}', values: '0x9 2x20'}
      - {series: 'balsa_mirror_left_out{instance="a:9644",mirror="old",severity="accepted"}', values: '5x30'}
    alert_rule_test:
      - {eval_time: 9m, alertname: BalsaMirrorIncomplete, exp_alerts: []}
      - eval_time: 15m
        alertname: BalsaMirrorIncomplete
        exp_alerts:
          - exp_labels: {severity: 'warning', mirror: 'old'}
            exp_annotations:
              summary: 'Mirror old does not copy 2 topics, groups or lists of ACLs'
              description: 'They exist only in the source, and a failover would lose them.'
              runbook_url: 'http://up:9644/docs/alerts#balsamirrorincomplete'
  - name: BalsaMirrorStopped fires
    interval: 1m
    input_series:
      - {series: 'up{job="balsa",instance="up:9644"}', values: '1x1000'}
      - {series: 'balsa_mirror_partitions{instance="a:9644",mirror="old",state="stopped"}', values: '0x9 2x20'}
    alert_rule_test:
      - {eval_time: 9m, alertname: BalsaMirrorStopped, exp_alerts: []}
      - eval_time: 12m
        alertname: BalsaMirrorStopped
        exp_alerts:
          - exp_labels: {severity: 'critical', mirror: 'old'}
            exp_annotations:
              summary: 'Mirror old has stopped copying 2 partitions'
              description: 'Copying does not resume by itself.'
              runbook_url: 'http://up:9644/docs/alerts#balsamirrorstopped'
  - name: BalsaMirrorMissedRecords fires
    interval: 1m
    input_series:
      - {series: 'up{job="balsa",instance="up:9644"}', values: '1x1000'}
      - {series: 'balsa_mirror_incomplete_partitions{instance="a:9644",mirror="old"}', values: '0x9 2x100'}
    alert_rule_test:
      - {eval_time: 9m, alertname: BalsaMirrorMissedRecords, exp_alerts: []}
      - eval_time: 12m
        alertname: BalsaMirrorMissedRecords
        exp_alerts:
          - exp_labels: {severity: 'warning', mirror: 'old'}
            exp_annotations:
              summary: 'Mirror old lacks records or tombstones in 2 partitions'
              description: 'The source deleted them before they were copied.'
              runbook_url: 'http://up:9644/docs/alerts#balsamirrormissedrecords'
      - {eval_time: 80m, alertname: BalsaMirrorMissedRecords, exp_alerts: []}
  - name: BalsaMirrorSourceWritten fires
    interval: 1m
    input_series:
      - {series: 'up{job="balsa",instance="up:9644"}', values: '1x1000'}
      - {series: 'balsa_mirror_stray_partitions{instance="a:9644",mirror="old"}', values: '0x9 3x20'}
    alert_rule_test:
      - {eval_time: 9m, alertname: BalsaMirrorSourceWritten, exp_alerts: []}
      - eval_time: 12m
        alertname: BalsaMirrorSourceWritten
        exp_alerts:
          - exp_labels: {severity: 'critical', mirror: 'old'}
            exp_annotations:
              summary: 'The source of mirror old has uncopied records in 3 promoted partitions'
              description: 'A producer still writes to the source, or a failover left these records behind.'
              runbook_url: 'http://up:9644/docs/alerts#balsamirrorsourcewritten'
  - name: BalsaGroupLag fires
    interval: 1m
    input_series:
      - {series: 'up{job="balsa",instance="up:9644"}', values: '1x1000'}
      - {series: 'kafka_consumergroup_lag{consumergroup="g",topic="t",partition="0",instance="a:9644"}', values: '0x4 6000+1x60'}
      - {series: 'kafka_consumergroup_lag{consumergroup="g",topic="t",partition="1",instance="a:9644"}', values: '0x4 6000+1x60'}
    alert_rule_test:
      - {eval_time: 10m, alertname: BalsaGroupLag, exp_alerts: []}
      - eval_time: 30m
        alertname: BalsaGroupLag
        exp_alerts:
          - exp_labels: {severity: 'warning', consumergroup: 'g', topic: 't'}
            exp_annotations:
              summary: 'Group g is 12050 records behind in t'
              description: 'The lag is not decreasing.'
              runbook_url: 'http://up:9644/docs/alerts#balsagrouplag'
  - name: BalsaGroupLag stays silent
    interval: 1m
    input_series:
      - {series: 'kafka_consumergroup_lag{consumergroup="g",topic="t",partition="0",instance="a:9644"}', values: '90000-100x60'}
    alert_rule_test:
      - {eval_time: 25m, alertname: BalsaGroupLag, exp_alerts: []}
      - {eval_time: 32m, alertname: BalsaGroupLag, exp_alerts: []}
      - {eval_time: 59m, alertname: BalsaGroupLag, exp_alerts: []}
  - name: BalsaPublishersWait fires
    interval: 1m
    input_series:
      - {series: 'up{job="balsa",instance="up:9644"}', values: '1x1000'}
      - {series: 'balsa_queue_publish_wait_seconds{instance="a:9644"}', values: '0x4 40x20'}
    alert_rule_test:
      - {eval_time: 4m, alertname: BalsaPublishersWait, exp_alerts: []}
      - eval_time: 7m
        alertname: BalsaPublishersWait
        exp_alerts:
          - exp_labels: {severity: 'critical'}
            exp_annotations:
              summary: 'Messages have been waiting for 40 s to be stored in a queue'
              description: 'Their publishers receive no confirms. The queue has no leader, or a disk is full.'
              runbook_url: 'http://up:9644/docs/alerts#balsapublisherswait'
  - name: BalsaHeldBack fires for long waits, and names their owners
    interval: 1m
    input_series:
      - {series: 'up{job="balsa",instance="up:9644"}', values: '1x1000'}
      - {series: 'balsa_holdup_seconds{instance="a:9644",reason="no_leader",vhost="/",queue="jobs"}', values: '_x4 30+60x20'}
      - {series: 'balsa_holdup_seconds{instance="a:9644",reason="not_reading",client="b:1 -> a:5672"}', values: '_x4 30+60x20'}
      - {series: 'balsa_holdup_seconds{instance="a:9644",reason="disk_full"}', values: '0x3 30+60x20'}
      - {series: 'balsa_holdup_seconds{instance="a:9644",reason="memory"}', values: '3x30'}
    alert_rule_test:
      - {eval_time: 8m, alertname: BalsaHeldBack, exp_alerts: []}
      - eval_time: 12m
        alertname: BalsaHeldBack
        exp_alerts:
          - exp_labels: {severity: 'warning', instance: 'a:9644', reason: 'no_leader', vhost: '/', queue: 'jobs'}
            exp_annotations:
              summary: 'Broker a:9644 holds back the queue or topic "jobs"'
              description: 'The reason is no_leader. `balsa cluster status` explains it, and lists what else is held back.'
              runbook_url: 'http://up:9644/docs/alerts#balsaheldback'
          - exp_labels: {severity: 'warning', instance: 'a:9644', reason: 'not_reading', client: 'b:1 -> a:5672'}
            exp_annotations:
              summary: 'Broker a:9644 holds back the client "b:1 -> a:5672"'
              description: 'The reason is not_reading. `balsa cluster status` explains it, and lists what else is held back.'
              runbook_url: 'http://up:9644/docs/alerts#balsaheldback'
          - exp_labels: {severity: 'warning', instance: 'a:9644', reason: 'disk_full'}
            exp_annotations:
              summary: 'Broker a:9644 holds back a queue or topic that Prometheus may not describe'
              description: 'The reason is disk_full. `balsa cluster status` explains it, and lists what else is held back.'
              runbook_url: 'http://up:9644/docs/alerts#balsaheldback'
  - name: BalsaObjectStoreFails fires
    interval: 1m
    input_series:
      - {series: 'up{job="balsa",instance="up:9644"}', values: '1x1000'}
      - {series: 'balsa_remote_failing{instance="a:9644",cause="full"}', values: '0x4 1x20'}
      - {series: 'balsa_remote_failing{instance="a:9644",cause="down"}', values: '0x30'}
    alert_rule_test:
      - {eval_time: 8m, alertname: BalsaObjectStoreFails, exp_alerts: []}
      - eval_time: 12m
        alertname: BalsaObjectStoreFails
        exp_alerts:
          - exp_labels: {severity: 'warning', instance: 'a:9644', cause: 'full'}
            exp_annotations:
              summary: 'The object store does not work for broker a:9644: full'
              description: 'Writes and local reads continue. Backups, uploads and reads of old tiered records wait.'
              runbook_url: 'http://a:9644/docs/alerts#balsaobjectstorefails'
  - name: BalsaBackupTooOld fires
    interval: 1m
    input_series:
      - {series: 'up{job="balsa",instance="up:9644"}', values: '1x1000'}
      - {series: 'balsa_backup_interval_seconds{instance="a:9644"}', values: '3600x200'}
      - {series: 'balsa_backup_last_complete_timestamp_seconds{instance="a:9644"}', values: '60x200'}
    alert_rule_test:
      - {eval_time: 155m, alertname: BalsaBackupTooOld, exp_alerts: []}
      - eval_time: 170m
        alertname: BalsaBackupTooOld
        exp_alerts:
          - exp_labels: {severity: 'critical'}
            exp_annotations:
              summary: 'The cluster has no recent complete backup'
              description: 'At least two scheduled backups have failed, were partial, or have not finished.'
              runbook_url: 'http://up:9644/docs/alerts#balsabackuptooold'
  - name: BalsaBackupPartial fires
    interval: 1m
    input_series:
      - {series: 'up{job="balsa",instance="up:9644"}', values: '1x1000'}
      - {series: 'balsa_backup_last_missing_partitions{instance="a:9644"}', values: '0x4 2x20'}
    alert_rule_test:
      - {eval_time: 8m, alertname: BalsaBackupPartial, exp_alerts: []}
      - eval_time: 12m
        alertname: BalsaBackupPartial
        exp_alerts:
          - exp_labels: {severity: 'warning'}
            exp_annotations:
              summary: 'The last backup lacks 2 partitions'
              description: 'They had no leader, their upload failed, or a tiered object is lost. The last complete backup is kept.'
              runbook_url: 'http://up:9644/docs/alerts#balsabackuppartial'
  - name: BalsaBackupDamaged fires
    interval: 1m
    input_series:
      - {series: 'up{job="balsa",instance="up:9644"}', values: '1x1000'}
      - {series: 'balsa_backup_damaged_backups{instance="a:9644"}', values: '0x4 2x20'}
    alert_rule_test:
      - {eval_time: 8m, alertname: BalsaBackupDamaged, exp_alerts: []}
      - eval_time: 12m
        alertname: BalsaBackupDamaged
        exp_alerts:
          - exp_labels: {severity: 'warning'}
            exp_annotations:
              summary: '2 backups cannot be restored completely'
              description: 'Objects that they need are missing from the object store, or are damaged.'
              runbook_url: 'http://up:9644/docs/alerts#balsabackupdamaged'
  - name: BalsaRestoreOnHold fires
    interval: 1m
    input_series:
      - {series: 'up{job="balsa",instance="up:9644"}', values: '1x1000'}
      - {series: 'balsa_backup_restore_held_topics{instance="a:9644"}', values: '2x60'}
      - {series: 'balsa_backup_restore_pending_partitions{instance="a:9644"}', values: '1x9 0x50'}
    alert_rule_test:
      - {eval_time: 35m, alertname: BalsaRestoreOnHold, exp_alerts: []}
      - eval_time: 45m
        alertname: BalsaRestoreOnHold
        exp_alerts:
          - exp_labels: {severity: 'warning'}
            exp_annotations:
              summary: '2 restored topics and queues are on hold'
              description: 'Retention and TTLs do not apply to them until they are resumed.'
              runbook_url: 'http://up:9644/docs/alerts#balsarestoreonhold'
  - name: BalsaUploadsWait fires
    interval: 1m
    input_series:
      - {series: 'up{job="balsa",instance="up:9644"}', values: '1x1000'}
      - {series: 'balsa_tiered_pending_since_timestamp_seconds{instance="a:9644"}', values: '60x40'}
      - {series: 'balsa_tiered_pending_since_timestamp_seconds{instance="b:9644"}', values: '0x40'}
    alert_rule_test:
      - {eval_time: 18m, alertname: BalsaUploadsWait, exp_alerts: []}
      - eval_time: 25m
        alertname: BalsaUploadsWait
        exp_alerts:
          - exp_labels: {severity: 'warning', instance: 'a:9644'}
            exp_annotations:
              summary: 'Tiered topics on broker a:9644 are not being uploaded'
              description: 'Their records stay on disk until they are in the object store, so the disk may fill up.'
              runbook_url: 'http://a:9644/docs/alerts#balsauploadswait'
  - name: BalsaObjectUnreadable fires
    interval: 1m
    input_series:
      - {series: 'up{job="balsa",instance="up:9644"}', values: '1x1000'}
      - {series: 'balsa_tiered_unreadable_objects{instance="a:9644"}', values: '0x4 1x20'}
    alert_rule_test:
      - {eval_time: 4m, alertname: BalsaObjectUnreadable, exp_alerts: []}
      - eval_time: 6m
        alertname: BalsaObjectUnreadable
        exp_alerts:
          - exp_labels: {severity: 'critical', instance: 'a:9644'}
            exp_annotations:
              summary: 'Broker a:9644 cannot read 1 objects of tiered topics'
              description: 'The objects are missing or damaged. Their consumers get errors, and skip nothing.'
              runbook_url: 'http://a:9644/docs/alerts#balsaobjectunreadable'
  - name: BalsaBackupTooOld is silent without scheduled backups
    interval: 1m
    input_series:
      - {series: 'balsa_backup_last_complete_timestamp_seconds{instance="a:9644"}', values: '0x200'}
    alert_rule_test:
      - {eval_time: 170m, alertname: BalsaBackupTooOld, exp_alerts: []}
  - name: BalsaQueueBacklog fires
    interval: 1m
    input_series:
      - {series: 'up{job="balsa",instance="up:9644"}', values: '1x1000'}
      - {series: 'balsa_queue_ready_messages{instance="a:9644"}', values: '80000x60'}
      - {series: 'balsa_queue_ready_messages{instance="b:9644"}', values: '30000x60'}
    alert_rule_test:
      - {eval_time: 5m, alertname: BalsaQueueBacklog, exp_alerts: []}
      - eval_time: 30m
        alertname: BalsaQueueBacklog
        exp_alerts:
          - exp_labels: {severity: 'warning'}
            exp_annotations:
              summary: '110000 messages are waiting in queues for a consumer'
              description: 'The backlog is not decreasing.'
              runbook_url: 'http://up:9644/docs/alerts#balsaqueuebacklog'
  - name: BalsaQueueBacklog is silent while consumers catch up
    interval: 1m
    input_series:
      - {series: 'balsa_queue_ready_messages{instance="a:9644"}', values: '500000-1000x60'}
    alert_rule_test:
      - {eval_time: 30m, alertname: BalsaQueueBacklog, exp_alerts: []}
  - name: BalsaDeadLettersWait fires
    interval: 1m
    input_series:
      - {series: 'up{job="balsa",instance="up:9644"}', values: '1x1000'}
      - {series: 'balsa_queue_dead_messages{instance="a:9644"}', values: '0x4 7x30'}
    alert_rule_test:
      - {eval_time: 10m, alertname: BalsaDeadLettersWait, exp_alerts: []}
      - eval_time: 16m
        alertname: BalsaDeadLettersWait
        exp_alerts:
          - exp_labels: {severity: 'warning'}
            exp_annotations:
              summary: '7 dead-lettered messages are not accepted by any queue'
              description: 'They stay in their original queue, and the broker retries every second.'
              runbook_url: 'http://up:9644/docs/alerts#balsadeadletterswait'
  - name: BalsaDeadLettersDropped fires
    interval: 1m
    input_series:
      - {series: 'up{job="balsa",instance="up:9644"}', values: '1x1000'}
      - {series: 'balsa_queue_dead_letters_total{instance="a:9644",result="stored"}', values: '0+5x60'}
      - {series: 'balsa_queue_dead_letters_total{instance="a:9644",result="dropped"}', values: '0x20 3x40'}
    alert_rule_test:
      - {eval_time: 20m, alertname: BalsaDeadLettersDropped, exp_alerts: []}
      - eval_time: 22m
        alertname: BalsaDeadLettersDropped
        exp_alerts:
          - exp_labels: {severity: 'warning'}
            exp_annotations:
              summary: 'Dead-lettered messages were dropped'
              description: 'The dead-letter exchange of their queue does not exist, or routes them to no queue.'
              runbook_url: 'http://up:9644/docs/alerts#balsadeadlettersdropped'
      - {eval_time: 50m, alertname: BalsaDeadLettersDropped, exp_alerts: []}
