package rocketmq

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	client "github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"

	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/testkit"
)

const (
	orderedTopic  = "ordered"
	paymentsTopic = "payments"
	payersGroup   = "payers"
	queueCount    = 3 // one leader on each broker
	contenders    = 3

	// requestTimeout is short, so that a client soon tries another broker when one is frozen.
	requestTimeout = time.Second
	// pause is the time between the requests of a client.
	pause = 50 * time.Millisecond
)

// load runs clients against a cluster, and records their history:
//
//   - For each queue, a producer sends numbered messages one after the other.
//   - Two orderly consumers both want all queues, so only their locks keep them apart.
//   - A producer commits and rolls back transactions, and leaves some decisions to the broker's checks.
//   - Some clients take and release one lock as fast as they can.
type load struct {
	c       *target
	began   time.Time
	stop    context.CancelFunc // stops the producers and the contenders for the lock
	running sync.WaitGroup

	mu       sync.Mutex // guards the following
	h        history
	lastSent [queueCount]time.Duration // when the last acknowledged send began
	lastHalf time.Duration             // when the last acknowledged half message was sent
}

func startLoad(t *testing.T, c *target) *load {
	c.createTopics(t, queueCount, orderedTopic, paymentsTopic)
	ctx, stop := context.WithCancel(t.Context())
	l := &load{c: c, began: time.Now(), stop: stop, h: history{committed: map[string]bool{}, booked: map[string]bool{}}}

	allQueues := func(_, _ string, queues []*primitive.MessageQueue, _ []string) []*primitive.MessageQueue {
		return queues
	}
	for member := range 2 {
		c.consume(t, "tracking", orderedTopic, "", l.tracker(member), consumer.WithConsumerOrder(true),
			consumer.WithStrategy(allQueues), consumer.WithRebalanceLockInterval(2*time.Second))
	}
	c.consume(t, "accounting", paymentsTopic, "", l.book)

	quick := []producer.Option{producer.WithSendMsgTimeout(requestTimeout), producer.WithRetry(0)}
	for queue := range queueCount {
		p := c.producer(t, append(slices.Clone(quick), producer.WithQueueSelector(toQueue(queue)))...)
		l.repeat(ctx, pause, func(n int) { l.send(ctx, p, queue, n) })
	}
	payer, err := client.NewTransactionProducer(l, c.producerOptions(producer.WithGroupName(payersGroup),
		producer.WithSendMsgTimeout(requestTimeout), producer.WithQueueSelector(producer.NewRandomQueueSelector()))...)
	testkit.Must(t, err)
	testkit.Must(t, payer.Start())
	t.Cleanup(func() { payer.Shutdown() })
	l.repeat(ctx, 2*pause, func(n int) {
		began := l.now()
		if _, err := payer.SendMessageInTransaction(ctx, message(paymentsTopic, fmt.Sprint(n))); err == nil {
			l.record(func(*history) { l.lastHalf = began })
		}
	})
	for i := range contenders {
		k := &contender{load: l}
		l.repeat(ctx, 2*pause, func(n int) { k.compete(ctx, fmt.Sprintf("contender-%d-%d", i, n)) })
	}
	t.Cleanup(l.running.Wait)
	return l
}

func (l *load) now() time.Duration { return time.Since(l.began) }

func (l *load) record(change func(*history)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change(&l.h)
}

// repeat calls step with the numbers 0, 1, 2 and so on until ctx ends.
func (l *load) repeat(ctx context.Context, pause time.Duration, step func(n int)) {
	l.running.Go(func() {
		for n := 0; retry.Sleep(ctx, pause) == nil; n++ {
			step(n)
		}
	})
}

func (l *load) send(ctx context.Context, p client.Producer, queue, n int) {
	body, began := fmt.Sprint(queue, ":", n), l.now()
	result, err := p.SendSync(ctx, message(orderedTopic, body))
	if err != nil || result.Status != primitive.SendOK {
		return // The message may or may not be stored, now or later.
	}
	l.record(func(h *history) {
		h.acknowledged = append(h.acknowledged, placed{queue, result.QueueOffset, body})
		l.lastSent[queue] = began
	})
}

// sentSince returns nil if each queue has acknowledged a message that was sent after the given time.
func (l *load) sentSince(since time.Duration) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if slices.Min(l.lastSent[:]) < since {
		return fmt.Errorf("at %v, the last acknowledged sends are from %v", l.now(), l.lastSent)
	}
	return nil
}

func (l *load) tracker(member int) handler {
	return func(_ context.Context, m *primitive.MessageExt) consumer.ConsumeResult {
		l.record(func(h *history) {
			h.delivered = append(h.delivered, delivery{placed{m.Queue.QueueId, m.QueueOffset, string(m.Body)}, member, l.now()})
		})
		return consumer.ConsumeSuccess
	}
}

func (l *load) book(_ context.Context, m *primitive.MessageExt) consumer.ConsumeResult {
	l.record(func(h *history) {
		id := string(m.Body)
		if _, again := h.booked[id]; !again {
			h.booked[id] = h.committed[id]
		}
	})
	return consumer.ConsumeSuccess
}

// end ends a transaction unless it has ended already, and returns its outcome.
func (l *load) end(id []byte, commit bool) (state primitive.LocalTransactionState) {
	l.record(func(h *history) {
		if _, ended := h.committed[string(id)]; !ended {
			h.committed[string(id)] = commit
		}
		state = primitive.RollbackMessageState
		if h.committed[string(id)] {
			state = primitive.CommitMessageState
		}
	})
	return state
}

// ExecuteLocalTransaction commits two thirds of the transactions, and withholds a fifth of the decisions.
func (l *load) ExecuteLocalTransaction(m *primitive.Message) primitive.LocalTransactionState {
	n, _ := strconv.Atoi(string(m.Body))
	state := l.end(m.Body, n%3 != 0)
	if n%5 == 0 {
		return primitive.UnkonwnState
	}
	return state
}

// CheckLocalTransaction rolls back a transaction that has not run, for example because its send timed out.
func (l *load) CheckLocalTransaction(m *primitive.MessageExt) primitive.LocalTransactionState {
	return l.end(m.Body, false)
}

// contender competes for a lock through random brokers. It has a new client ID for each attempt, so that an unlock that
// arrives late cannot release a later lock.
type contender struct {
	*load
	doubtful []attempt // recent attempts in which a request failed, and which may therefore hold the lock
}

// attempt is a client that locks and unlocks through one gateway, as clients do while their routes stay the same.
type attempt struct {
	client, gateway string
	at              time.Duration
}

func (k *contender) compete(ctx context.Context, client string) {
	nodes := k.c.balsa.Nodes
	id := attempt{client, nodes[rand.IntN(len(nodes))].GatewayAddr, k.now()}
	body, err := k.request(ctx, codeLock, id)
	switch granted := bytes.Contains(body, []byte(orderedTopic)); {
	case granted:
		from := k.now()
		retry.Sleep(ctx, rand.N(time.Second))
		held := tenure{client, from, min(k.now(), id.at+lockTrust)}
		k.record(func(h *history) { h.tenures = append(h.tenures, held) })
	case err == nil:
		// Without this, a request that a frozen broker handles late would block the lock for a minute.
		k.doubtful = slices.DeleteFunc(k.doubtful, func(earlier attempt) bool {
			_, err := k.request(ctx, codeUnlock, earlier)
			return err == nil && k.now()-earlier.at > longestFault
		})
		return
	}
	if _, unlockErr := k.request(ctx, codeUnlock, id); err != nil || unlockErr != nil {
		k.doubtful = append(k.doubtful, id)
	}
}

func (k *contender) request(ctx context.Context, code int, id attempt) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	body, err := json.Marshal(map[string]any{
		"consumerGroup": "contenders", "clientId": id.client, "mqSet": []primitive.MessageQueue{{Topic: orderedTopic, BrokerName: "balsa"}},
	})
	if err != nil {
		return nil, err
	}
	r, err := call(ctx, id.gateway, code, nil, body)
	if err != nil {
		return nil, err
	}
	return r.body, nil
}
