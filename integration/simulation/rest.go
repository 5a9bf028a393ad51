//go:build linux

package simulation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/server"
	"github.com/balsa-broker/balsa/service/queue"
)

// rest checks what must happen to sleeping partitions when no client wakes them. During the faults, the next request
// would hide such a failure.
type rest struct {
	c        *Cluster
	kept     *meta.Topic // keeps its records
	expiring *meta.Topic // has a retention of restLifetime
	queue    *meta.Topic // has a TTL of restLifetime
}

const (
	// restLifetime is longer than the default sleep time, so that the partitions sleep when their records expire.
	restLifetime = 45 * time.Second
	restValue    = "a record of a sleeping partition"
)

// CheckRest runs on a healthy cluster, and returns the first violation.
func (c *Cluster) CheckRest() error {
	r := &rest{c: c}
	for _, step := range []struct {
		name string
		run  func() error
	}{
		{"rule Q16, the clocks are right again", r.awaitTime},
		{"falling asleep", r.prepare},
		{"rules L5 and L6, a broker is down", r.failOver},
		{"rule L3, all brokers lose power", r.losePower},
		{"rule L6, a bit flips", r.flip},
	} {
		if err := step.run(); err != nil {
			return fmt.Errorf("%v: %s: %w", c.Now(), step.name, err)
		}
	}
	return nil
}

// awaitTime waits until every broker has measured the corrected clocks. Until then, a TTL begins at the latest time
// that any clock has shown, and ends late by design.
func (r *rest) awaitTime() error {
	return r.c.wait(recoveryLimit, func() error {
		for _, b := range r.c.Brokers {
			n, _ := b.Node()
			if n == nil {
				continue
			}
			now := n.MedianTime()
			if off := max(time.Until(now.Latest), time.Since(now.Earliest)); !now.Trusted || off > time.Second {
				return fmt.Errorf("the cluster's time at broker %d is off by %v", b.ID, off)
			}
		}
		return nil
	})
}

// prepare creates two topics and a queue on the same brokers, writes to each, and waits until they sleep. Their names
// make WaitDeleted remove them.
func (r *rest) prepare() error {
	ctx, cancel := context.WithTimeout(context.Background(), recoveryLimit)
	defer cancel()
	s, _ := r.c.connect(nil)
	n, _ := s.broker.Node()
	name := churnPrefix + "queue"
	arguments := fieldtable.Table{"x-message-ttl": restLifetime.Milliseconds()}
	if _, err := s.DeclareQueue(ctx,
		queue.Declare{VHost: vhost, Name: name, Durable: true, Arguments: arguments}); err != nil {
		return err
	}
	r.queue = n.Image().Queue(vhost, name)
	spec := func(name string, configs map[string]string) admin.TopicSpec {
		return admin.TopicSpec{
			Name: churnPrefix + name, Partitions: -1, ReplicationFactor: -1, Configs: configs,
			Assignment: map[int32][]int32{0: r.queue.Partitions[0].Members()},
		}
	}
	topics, errs := n.Admin.CreateTopics(ctx, []admin.TopicSpec{
		spec("kept", nil), spec("expiring", map[string]string{"retention.ms": fmt.Sprint(restLifetime.Milliseconds())}),
	}, false)
	if err := errors.Join(errs...); err != nil {
		return err
	}
	r.kept, r.expiring = topics[0], topics[1]
	if err := errors.Join(r.c.writeOne(r.kept), r.c.writeOne(r.expiring), s.publish(ctx, name)); err != nil {
		return err
	}
	return r.awaitSleep(r.kept, r.expiring, r.queue)
}

// writeOne writes restValue to the first partition of a topic.
func (c *Cluster) writeOne(t *meta.Topic) error {
	return c.wait(recoveryLimit, func() error {
		_, p, err := c.leading(t.ID, 0)
		if err != nil {
			return err
		}
		var w record.Builder
		w.Add(time.Now().UnixMilli(), nil, []byte(restValue))
		return p.Append(w.Build(), -1, appendLimit).Result().Err
	})
}

// awaitSleep waits until all replicas of the topics have caught up and sleep.
func (r *rest) awaitSleep(topics ...*meta.Topic) error {
	return r.c.wait(recoveryLimit, func() error {
		for _, t := range topics {
			if err := cmp.Or(r.c.checkCaughtUp(t.ID), r.c.checkLeadersAgreed(t)); err != nil {
				return fmt.Errorf("%s: %w", t.Name, err)
			}
			for _, node := range t.Partitions[0].Members() {
				if p, err := r.c.replica(node, t.ID, 0); err != nil || p.Sleep().Point() == nil {
					return cmp.Or(err, fmt.Errorf("the replica of %s on broker %d does not sleep", t.Name, node))
				}
			}
		}
		return nil
	})
}

// failOver kills the broker that leads the sleeping partitions. The message and the record must expire without it. When
// it returns, it must catch up with a partition that sleeps again.
func (r *rest) failOver() error {
	b := r.c.Brokers[r.queue.Partitions[0].Replicas[0].Node-1]
	if err := errors.Join(b.Kill(false), r.c.writeOne(r.kept)); err != nil {
		return err
	}
	err := r.c.wait(recoveryLimit, func() error {
		_, p, err := r.c.leading(r.expiring.ID, 0)
		if err == nil && p.LogStart() < p.HighWatermark() {
			err = errors.New("retention has not deleted the record")
		}
		return errors.Join(err, r.c.settled(r.queue.Name))
	})
	if err := errors.Join(err, b.Start()); err != nil {
		return err
	}
	return r.awaitSleep(r.kept, r.expiring, r.queue)
}

// losePower cuts the power of all brokers. A sleeping partition must lose nothing, whatever its flush.policy.
func (r *rest) losePower() error {
	p, err := r.c.replica(r.kept.Partitions[0].Replicas[0].Node, r.kept.ID, 0) // all replicas have caught up
	if err != nil {
		return err
	}
	end := p.HighWatermark()
	var dead []*server.Server
	for _, b := range r.c.Brokers {
		s, err := b.die(true)
		if err != nil {
			return err
		}
		dead = append(dead, s)
	}
	for _, s := range dead {
		s.Kill()
	}
	if err := r.c.Heal(); err != nil {
		return err
	}
	if err := r.awaitSleep(r.kept); err != nil {
		return err
	}
	if _, mp, _ := r.c.any().Image().Lookup(r.kept.ID, 0); mp.Losses > 0 {
		return fmt.Errorf("the partition was recovered with a loss: %+v", mp.Loss)
	}
	return r.checkRecords(end)
}

// checkRecords returns an error unless the leader of r.kept returns the given number of records.
func (r *rest) checkRecords(want int64) error {
	return r.c.wait(recoveryLimit, func() error {
		_, p, err := r.c.leading(r.kept.ID, 0)
		if err != nil {
			return err
		}
		records, err := readAt(p, 0, -1)
		if err == nil && int64(len(records)) != want {
			err = fmt.Errorf("%d of %d records are left", len(records), want)
		}
		return err
	})
}

// flip damages a record of a sleeping follower. The scrubber must find the damage, and the replica must be replaced.
func (r *rest) flip() error {
	_, mp, _ := r.c.any().Image().Lookup(r.kept.ID, 0)
	damaged := mp.Replicas[len(mp.Replicas)-1]
	disk := r.c.Brokers[damaged.Node-1].disk
	if err := disk.FlipIn(fmt.Sprintf("%s-0-%d", r.kept.Name, damaged.ID), []byte(restValue)); err != nil {
		return err
	}
	err := r.c.wait(recoveryLimit, func() error {
		ctx, cancel := context.WithTimeout(context.Background(), answerLimit)
		defer cancel()
		often := map[string]*string{"balsa.scrub.interval.ms": new("10000")}
		return r.c.any().Admin.AlterConfigs(ctx, admin.ResourceBroker, "", often, false)
	})
	if err != nil {
		return err
	}
	err = r.c.wait(recoveryLimit, func() error {
		if _, mp, ok := r.c.any().Image().Lookup(r.kept.ID, 0); !ok || slices.Contains(mp.Replicas, damaged) {
			return fmt.Errorf("the damaged replica %v is still a member", damaged)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return r.awaitSleep(r.kept)
}
