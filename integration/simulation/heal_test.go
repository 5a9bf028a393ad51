//go:build linux

package simulation

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
)

const healDelay = 15 * time.Second

func healingCluster(bytesPerSecond int) Options {
	return Options{Brokers: 4, Settings: map[string]string{
		"balsa.heal.delay.ms":         fmt.Sprint(healDelay.Milliseconds()),
		"balsa.heal.bytes.per.second": fmt.Sprint(bytesPerSecond),
	}}
}

// movesIn counts the partitions that are being reassigned.
func movesIn(img *meta.Image) (count int) {
	for t := range img.Topics() {
		for _, p := range t.Partitions {
			if p.Reassign != nil {
				count++
			}
		}
	}
	return count
}

func TestLostBrokerIsReplacedWithoutACommand(t *testing.T) {
	withSeeds(t, healingCluster(1<<20), func(s scene) {
		busy, idle := s.newRecords("busy", 4), s.newRecords("idle", 12)
		lost := s.shuffled()[0]
		busy.writeDuring(func() {
			time.Sleep(time.Second)
			s.must(lost.Kill(true))
			time.Sleep(healDelay)
			if moves := movesIn(s.any().Image()); moves > 0 {
				s.t.Errorf("%d partitions move before the delay has passed, want none", moves)
			}
			s.supervise("the lost broker has no replicas", func() error {
				img := s.any().Image()
				if held := img.ReplicaCounts(lost.ID); held.Replicas+held.Removing+movesIn(img) > 0 {
					return fmt.Errorf("it has %+v, and %d partitions move", held, movesIn(img))
				}
				return nil
			})
		})

		s.supervise("all partitions have three replicas in sync", func() error {
			n := s.any()
			for _, topic := range []meta.TopicID{busy.topic, idle.topic} {
				for _, p := range n.Image().TopicByID(topic).Partitions {
					if inSync := n.InSync(topic, p.ID); len(inSync) != 3 {
						return fmt.Errorf("partition %d has only %v", p.ID, inSync)
					}
				}
			}
			return nil
		})
		busy.expectAll()
	})
}

// The throttle lets no move end, so each must be undone.
func TestReturningBrokerKeepsItsReplicas(t *testing.T) {
	withSeeds(t, healingCluster(1024), func(s scene) {
		r := s.newRecords("orders", 1)
		absent := s.Brokers[s.any().Image().TopicByID(r.topic).Partitions[0].Replicas[1].Node-1]
		before := idsOn(s.any(), r.topic, absent.ID)
		r.writeDuring(func() {
			s.must(absent.Kill(false))
			s.supervise("the partition moves", func() error {
				if movesIn(s.any().Image()) == 0 {
					return fmt.Errorf("it is still on broker %d", absent.ID)
				}
				return nil
			})
			time.Sleep(5 * time.Second)
			s.must(absent.Start())
			r.awaitReplicated()
		})
		if after := idsOn(s.any(), r.topic, absent.ID); !slices.Equal(after, before) {
			s.t.Errorf("the broker has returned to the replicas %v, want its own, %v", after, before)
		}
		r.expectAll()
	})
}
