package console

import (
	"fmt"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
)

// OneBroker is a broker with its load and its memory.
type OneBroker struct {
	Partial
	BrokerLoad
	Version    string `json:"version"` // with which the broker has last registered
	Controller bool   `json:"controller"`
	// Curves and Memory are nil if the broker did not report them.
	Curves *api.RateHistory `json:"curves"`
	Memory *api.Memory      `json:"memory"`
	// Safety says what would stop with the broker. It is nil if the broker is down, or if no broker reports it.
	Safety *api.BrokerSafety `json:"safety,omitempty"`
}

// StopNote returns what a plain "yes" or "no" does not say about stopping the broker, or "".
func (b *OneBroker) StopNote() string {
	s := b.Safety
	if s == nil || (s.CanStop && s.TooFewReplicas.Partitions == 0 && !s.StopsController) {
		return ""
	}
	return sentence("the broker " + operations.StopText(s))
}

// CanStopText returns a dash for a broker that has stopped already.
func (b BrokerLoad) CanStopText() string {
	if b.CanStop == nil || (!b.Up && !b.NotWorking) {
		return "–"
	}
	return b.Broker.CanStopText()
}

var poolContents = map[string]string{
	"input":      "What clients have partly sent",
	"produce":    "Kafka Produce requests",
	"publishes":  "Messages that are published with other protocols",
	"forwarding": "Messages on their way to another broker",
	"forwarded":  "Messages from other brokers",
	"appends":    "Writes that are not committed yet",
	"sending":    "Writes on their way to followers",
	"receiving":  "Writes from leaders that are not stored yet",
	"deliveries": "Messages that clients have not read yet",
	"answers":    "Responses to other brokers",
	"reads":      "Batches that are being read or decompressed",
	"requests":   "Other Kafka requests",
	"responses":  "HTTP responses with messages",
	"caches":     "Batches that consumers are likely to read next",
	"temporary":  "Temporary queues",
	"copies":     "Downloads of mirrors and restores",
}

// Contents says what a pool holds, or returns "" for a pool of a newer version.
func (*OneBroker) Contents(pool string) string { return poolContents[pool] }

func readBroker(v *visit) (*OneBroker, error) {
	id, err := v.brokerOf(v.query)
	if err != nil {
		return nil, err
	}
	s, err := v.status()
	if err != nil {
		return nil, err
	}
	s.Diagnose(time.Now(), "balsa", v.complete) // This also determines which brokers can stop.
	i := slices.IndexFunc(s.Brokers, func(b operations.Broker) bool { return b.ID == id })
	registered := v.c.o.Node().Image().Brokers[id]
	if i < 0 || registered == nil {
		return nil, operations.Missing("there is no broker %d", id)
	}
	out := &OneBroker{Version: registered.Version, Controller: s.Controller == id}
	out.Broker = s.Brokers[i]
	if !out.Up {
		return out, nil
	}
	if s.Safety != nil {
		out.Safety = new(s.Safety.Of(id))
	}

	// Only the broker itself knows its load and its memory.
	pulses := operations.Pulses(v.ctx, v.adm, []int32{id}, "curves=true&memory=true")
	if len(pulses) == 0 {
		out.note(fmt.Errorf("broker %d has not answered, so its load and memory are unknown", id))
		return out, nil
	}
	p := pulses[0]
	out.Rates, out.Connections = &p.Rates, p.Connections
	out.Curves, out.Memory = p.Curves, p.Memory
	return out, nil
}
