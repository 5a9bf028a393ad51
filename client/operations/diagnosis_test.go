package operations

import (
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
)

// Each problem is reported with its cause first and with the next command. --check fails whenever it is unsafe to stop
// a broker.
func TestDiagnosis(t *testing.T) {
	now := time.UnixMilli(10_000_000)
	free := int64(1 << 20)
	brokers := func(change func(b []Broker)) []Broker {
		b := []Broker{
			{ID: 1, Address: "a:9092", Up: true, Voter: true, Replicas: 1},
			{ID: 2, Address: "b:9092", Up: true, Voter: true, Replicas: 1},
			{ID: 3, Address: "c:9092", Up: true, Voter: true, Replicas: 1},
		}
		if change != nil {
			change(b)
		}
		return b
	}
	down := func(ids ...int32) []Broker {
		return brokers(func(b []Broker) {
			for _, id := range ids {
				b[id-1].Up, b[id-1].Down = false, now.Add(-90*time.Second)
			}
		})
	}
	part := func(topic string, leader int32, inSync ...int32) []Partition {
		return []Partition{{Topic: topic, Internal: strings.HasPrefix(topic, "__"), Partition: 4, Leader: leader, Replicas: []int32{1, 2, 3}, InSync: inSync}}
	}
	security := func(values ...string) Status {
		return Status{Controller: 1, Brokers: brokers(func(b []Broker) {
			for i, v := range values {
				b[i].Cluster = v
			}
		})}
	}
	well := "All is well: 3 brokers are up, every replica is in sync."
	brokersWell := "The brokers are well: 3 brokers are up, every replica is in sync."
	for name, c := range map[string]struct {
		report  Status
		healthy bool
		says    []string
	}{
		"all is well": {Status{Controller: 1, Brokers: brokers(nil)}, true, []string{"All is well: 3 brokers are up, every replica is in sync."}},
		"a decommission waits": {
			Status{Controller: 1, Brokers: brokers(func(b []Broker) { b[2].Leaving, b[2].blocked = true, "no room" })},
			true,
			[]string{
				brokersWell,
				"Broker 3 is being decommissioned, and waits: no room. -> balsa cluster decommission 3 --wait",
			},
		},
		"two brokers accept encrypted connections": {security("accept", "accept", ""), true, []string{
			brokersWell,
			"Brokers 1 and 2 accept encrypted connections, broker 3 does not yet." +
				" -> restart broker 3 with balsa.cluster.security=accept" +
				" -> or, to go back: restart brokers 1 and 2 with balsa.cluster.security=plaintext",
		}},
		"one broker encrypts": {security("accept", "send", "accept"), true, []string{
			brokersWell,
			"Broker 2 encrypts, brokers 1 and 3 do not yet." +
				" -> restart brokers 1 and 3 with balsa.cluster.security=send" +
				" -> or, to go back: restart broker 2 with balsa.cluster.security=accept",
		}},
		"all encrypt": {security("send", "send", "send"), true, []string{
			brokersWell,
			"All brokers encrypt, but encryption is not required yet." +
				" -> one after the other: restart brokers 1, 2 and 3 with balsa.cluster.security=require",
		}},
		"encryption is required":   {security("require", "require", "require"), true, []string{well}},
		"gossip of one is unheard": {security("require", "require", "unknown"), true, []string{well}},
		"a step was left out": {security("", "require", "require"), false, []string{
			"Brokers 2 and 3 require encryption. Broker 1 accepts only plaintext. They cannot communicate. -> restart broker 1 with balsa.cluster.security=send",
		}},
		"a broker is refused": {
			Status{Controller: 1, Brokers: brokers(func(b []Broker) { b[0].Refused = map[string]string{"broker 4": "its certificate is old"} })},
			true,
			[]string{"Broker 1 says of broker 4: its certificate is old.", brokersWell},
		},
		"an idle throttle": {
			Status{Controller: 1, Brokers: brokers(func(b []Broker) { b[0].Throttled = true })},
			true,
			[]string{
				brokersWell,
				"A replication throttle is set on broker 1, although nothing is being moved. It can slow down later " +
					"moves, and replicas that are catching up. -> see its settings: balsa config list" +
					" -> if moves have left it behind: balsa partition reassign --remove-throttle",
			},
		},
		"one broker is gone": {
			Status{Controller: 1, Brokers: down(2), UnderReplicated: part("orders", 1, 1, 3)},
			false,
			[]string{
				"Broker 2 is down, for 1m30s. -> start it at b:9092" +
					" -> if it is lost, start a replacement with --node-id 2, --join and an empty disk",
				"1 partition is under-replicated because brokers are down.",
			},
		},
		"one broker is gone, and another has room for its replica": {
			Status{
				Controller: 1, Brokers: append(down(2), Broker{ID: 4, Address: "d:9092", Up: true}),
				UnderReplicated: part("orders", 1, 1, 3),
			},
			false,
			[]string{
				"Broker 2 is down, for 1m30s. -> start it at b:9092" +
					" -> if it is lost, start a replacement with --node-id 2, --join and an empty disk" +
					" -> or remove it from the cluster: balsa cluster decommission 2",
				"1 partition is under-replicated because brokers are down.",
			},
		},
		"no controller majority": {
			Status{Controller: -1, Brokers: down(2, 3), Leaderless: append(part("__consumer_offsets", -1, 1), part("orders", -1, 1)...)},
			false,
			[]string{
				"The controller has no majority: brokers 1, 2 and 3 vote, and 2 and 3 are down. Partitions that have a leader keep working. Nothing can be created, moved or recovered." +
					" -> start 1 of brokers 2 and 3 -> only if too many of their disks are lost for good: balsa cluster recover --help",
				"Broker 2 is down, for 1m30s.", "Broker 3 is down, for 1m30s.",
				"2 partitions have no leader, because half of their replicas or more are down: orders:4, __consumer_offsets:4.",
			},
		},
		"an election": {Status{Controller: -1, Brokers: brokers(nil)}, false, []string{
			"No controller is known. A majority of its voters is up, so one is being elected. -> balsa cluster status --watch",
		}},
		"a full disk": {
			Status{Controller: 1, Brokers: brokers(func(b []Broker) { b[2].DiskFull, b[2].FreeBytes = true, &free })},
			false,
			[]string{"The disk of broker 3 is full (1.0 MiB free). It rejects records, and brokers with free space lead its partitions. Free some space before you restart any broker." +
				" -> find what is large: balsa partition list -> keep less of it: balsa topic alter TOPIC -c retention.ms=3600000"},
		},
		"a replica is behind": {Status{Controller: 1, Brokers: brokers(nil), UnderReplicated: part("orders", 1, 1, 3)}, false, []string{
			"1 partition has replicas that are not in sync on broker 2: they are catching up. -> balsa cluster status --check --wait",
		}},
		"no leader": {Status{Controller: 1, Brokers: brokers(nil), Leaderless: part("orders", -1, 1, 3)}, false, []string{
			"1 partition has no leader, though enough replicas are up: orders:4. -> balsa partition describe orders:4" +
				" -> if it stays so, see what recovery would lose: balsa partition recover orders:4",
		}},
		"the only replica is damaged": {Status{
			Controller: 1, Brokers: brokers(nil),
			Leaderless: []Partition{{Topic: "orders", Partition: 4, Leader: -1, Replicas: []int32{1}}},
			Damaged:    []DamagedReplica{{Broker: 1, Topic: "orders", Partition: 4, Damaged: true}},
		}, false, []string{
			"1 partition has no leader, though enough replicas are up: orders:4. -> balsa partition describe orders:4",
			"1 replica is out of service; the list below says what each waits for. -> balsa cluster status --watch",
		}},
		"damaged": {Status{Controller: 1, Brokers: brokers(nil), Damaged: make([]DamagedReplica, 2)}, false, []string{
			"2 replicas are out of service; the list below says what each waits for. -> balsa cluster status --watch",
		}},
		"maintenance": {Status{Controller: 1, Brokers: brokers(func(b []Broker) { b[1].Drained = true })}, true, []string{
			"All is well: 3 brokers are up, every replica is in sync.", "Broker 2 is drained. -> balsa cluster undrain 2",
		}},
	} {
		c.report.Diagnose(now, "balsa", func(command string) string { return "balsa " + command })
		var says []string
		for _, f := range c.report.Diagnosis {
			says = append(says, strings.Join(append([]string{f.Says}, f.Next...), " -> "))
		}
		if c.report.Healthy != c.healthy || strings.Join(says, "\n") != strings.Join(c.says, "\n") {
			t.Errorf("%s: healthy %v\n%s", name, c.report.Healthy, strings.Join(says, "\n"))
		}
	}
}

func TestDiagnosisNamesOpenAddresses(t *testing.T) {
	r := &Status{Controller: 1, Brokers: []Broker{{ID: 1, Up: true}}, Access: &api.AccessStatus{Open: "0.0.0.0:9092"}}
	r.Diagnose(time.Now(), "balsa", func(s string) string { return s })
	if last := r.Diagnosis[len(r.Diagnosis)-1]; !r.Healthy || !strings.Contains(last.Says, "0.0.0.0:9092 can read, write and delete without a login") {
		t.Errorf("%+v", r.Diagnosis)
	}
}
