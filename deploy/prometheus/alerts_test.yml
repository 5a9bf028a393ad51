# Unit tests of alerts.yml, run by `make alerts`: each alert fires once, with its words, and not before its time; those whose
# condition is more than a number above a limit also stay silent once. integration/alerts brings the faults about themselves.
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
              summary: 'Broker a:9644 does not answer Prometheus'
              description: 'Its process has ended, its machine is gone, or nothing reaches its HTTP port.'
              runbook_url: 'http://up:9644/docs/alerts#balsabrokerdown'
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
              summary: '1 registered brokers are gone'
              description: 'The others do not hear from them. Their partitions go on with one replica less.'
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
              summary: 'Broker a:9644 runs and does not serve'
              description: 'Its /readyz says why: no controller, not registered, replicas being opened.'
              runbook_url: 'http://a:9644/docs/alerts#balsabrokernotready'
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
              summary: 'No broker is the controller'
              description: 'Topics, settings and memberships cannot be changed; partitions that have leaders go on.'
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
              summary: '7 partitions can elect no leader'
              description: 'Half of their replicas or more are on brokers that are gone. They can be neither written nor read.'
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
              description: 'They can be neither written nor read.'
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
              description: 'Produce with acks=all is refused there.'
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
              description: 'Replicas are gone, or do not catch up: the next failure may stop a partition.'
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
              summary: '2 replicas on a:9644 are damaged and not rebuilt'
              description: 'Damage is repaired from the other replicas by itself, within a minute for small ones. Something stands against it.'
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
              summary: '2 replicas on a:9644 do not open'
              description: 'They are tried again every few seconds; the log and /v1/cluster say why.'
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
              summary: '2 replicas on a:9644 rest after a loss of power'
              description: 'They wait to hear from all replicas of their partitions before one of them may go on.'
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
              summary: 'A partition went on without records that may have been acknowledged'
              description: 'balsa partition list --http and /v1/cluster (data_losses) name it and the offsets.'
              runbook_url: 'http://up:9644/docs/alerts#balsadataloss'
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
              summary: 'Broker a:9644 refuses to be written to: its data disk is full'
              description: 'Free space is below balsa.disk.min.free.bytes. Reads go on.'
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
              description: 'Less than a tenth of the disk is left before produce is refused.'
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
              summary: 'The data disk of a:9644 is full in a day'
              description: 'At the rate of the last six hours.'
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
              summary: 'Syncs take 217.2ms on a:9644'
              description: 'The 99th percentile of fdatasync. Every acknowledgement waits for one on a majority.'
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
              summary: 'A sync failed on a:9644'
              description: 'The disk did not keep what was written. The replica has stopped and believes nothing of that file.'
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
              summary: 'Produce takes 4.057s on a:9644'
              description: 'The 99th percentile, from the request read to the answer written.'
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
              summary: 'Partitions change their leaders again and again'
              description: 'A broker that comes and goes, a network that drops, or a disk or machine that stands still for seconds.'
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
              description: 'Gossip reaches them, the cluster port does not: a firewall, or a wrong balsa.cluster.advertise.'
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
              summary: 'The clock of a:9644 is far from the others'''
              description: 'Nothing is deleted by age there; the disk fills.'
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
              summary: '2 partitions have been moving for six hours'
              description: 'A move that makes no progress, or very much data.'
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
              summary: 'Compaction fails on a:9644'
              description: 'Compacted topics grow with their history, __consumer_offsets among them.'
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
              summary: 'Markers of ended transactions on a:9644 are not written'
              description: 'Consumers with read_committed wait behind them. A partition of the transaction has no leader.'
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
              summary: 'Broker a:9644 refuses connections of clients'
              description: 'max.connections or max.connections.per.ip is reached.'
              runbook_url: 'http://a:9644/docs/alerts#balsaconnectionsrefused'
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
              summary: 'Broker a:9644 has four fifths of the files open that it may'
              description: 'A partition that is to be opened above the limit fails.'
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
              summary: 'The keystore of listener SSL on a:9644 ends in 13 days'
              description: 'After that clients cannot connect, and a broker that restarts does not start.'
              runbook_url: 'http://a:9644/docs/alerts#balsacertificateends'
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
              description: 'And does not catch up.'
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
              summary: 'Messages wait for 40 s to be stored in a queue'
              description: 'Their publishers get no confirm. The queue has no leader, or the disk is full.'
              runbook_url: 'http://up:9644/docs/alerts#balsapublisherswait'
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
              summary: '110000 messages wait in queues for a consumer'
              description: 'And they do not become fewer.'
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
              summary: '7 dead letters find no queue that takes them'
              description: 'They stay in their old queue, and are tried again every second.'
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
              summary: 'Dead letters were dropped'
              description: 'The dead-letter exchange of their queue does not exist, or passes them to no queue.'
              runbook_url: 'http://up:9644/docs/alerts#balsadeadlettersdropped'
      - {eval_time: 50m, alertname: BalsaDeadLettersDropped, exp_alerts: []}
