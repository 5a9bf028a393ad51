package clients

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/IBM/sarama"

	"github.com/balsa-broker/balsa/internal/retry"
)

func saramaConfig() *sarama.Config {
	cfg := sarama.NewConfig()
	cfg.Version = sarama.MaxVersion
	cfg.Metadata.Retry.Max, cfg.Metadata.Retry.Backoff = 200, 50*time.Millisecond // a broker that stands still leads nothing meanwhile
	cfg.Producer.RequiredAcks = sarama.WaitForAll
	cfg.Producer.Return.Successes = true
	cfg.Consumer.Offsets.Initial = sarama.OffsetOldest
	cfg.Consumer.Return.Errors = true
	cfg.Consumer.MaxWaitTime = 250 * time.Millisecond
	return cfg
}

// saramaMember runs a sarama consumer group. Protocol: range, roundrobin, sticky.
func saramaMember(ctx context.Context, o memberOptions, r *reporter) error {
	cfg := saramaConfig()
	cfg.Consumer.Offsets.AutoCommit.Enable = false
	cfg.Consumer.Group.Session.Timeout = o.session()
	cfg.Consumer.Group.Heartbeat.Interval = 500 * time.Millisecond
	cfg.Consumer.Group.Rebalance.Timeout = 10 * time.Second
	cfg.Consumer.Group.InstanceId = o.Instance
	s, ok := map[string]sarama.BalanceStrategy{
		"range": sarama.NewBalanceStrategyRange(), "roundrobin": sarama.NewBalanceStrategyRoundRobin(), "sticky": sarama.NewBalanceStrategySticky(),
	}[o.Protocol]
	if !ok {
		return fmt.Errorf("unknown assignor %q", o.Protocol)
	}
	cfg.Consumer.Group.Rebalance.GroupStrategies = []sarama.BalanceStrategy{s}
	g, err := sarama.NewConsumerGroup(o.Brokers, o.Group, cfg)
	if err != nil {
		return err
	}
	go func() {
		for err := range g.Errors() {
			r.fail(err)
		}
	}()
	for ctx.Err() == nil {
		if err := g.Consume(ctx, []string{o.Topic}, &saramaHandler{o, r}); err != nil && !errors.Is(err, sarama.ErrClosedConsumerGroup) {
			r.fail(fmt.Errorf("consume: %w", err))
			_ = retry.Sleep(ctx, 100*time.Millisecond)
		}
	}
	err = g.Close()
	if errors.Is(err, sarama.ErrNotCoordinatorForConsumer) || errors.Is(err, sarama.ErrConsumerCoordinatorNotAvailable) {
		r.fail(fmt.Errorf("leave: %w", err)) // the coordinator has moved: the session ends by itself
		return nil
	}
	return err
}

type saramaHandler struct {
	o memberOptions
	r *reporter
}

func (h *saramaHandler) Setup(s sarama.ConsumerGroupSession) error {
	h.r.say(event{Kind: "assigned", Count: len(s.Claims()[h.o.Topic])})
	return nil
}

func (h *saramaHandler) Cleanup(s sarama.ConsumerGroupSession) error {
	h.r.say(event{Kind: "revoked", Count: len(s.Claims()[h.o.Topic])})
	return nil
}

func (h *saramaHandler) ConsumeClaim(s sarama.ConsumerGroupSession, c sarama.ConsumerGroupClaim) error {
	for {
		select {
		case m, ok := <-c.Messages():
			if !ok {
				return nil
			}
			h.r.say(event{Kind: "record", Partition: m.Partition, Offset: m.Offset})
			s.MarkMessage(m, "")
			if len(c.Messages()) == 0 {
				s.Commit() // its outcome is not told: the ledger sees the offset move
			}
		case <-time.After(500 * time.Millisecond):
			s.Commit() // what a coordinator that moved has not taken
		case <-s.Context().Done():
			return nil
		}
	}
}
