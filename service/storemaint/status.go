package storemaint

import (
	"context"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
)

const (
	// statusTimeout keeps a frozen broker from delaying the status of the others.
	statusTimeout = 3 * time.Second
	// maxUnreadable is how many unreadable objects a broker describes.
	maxUnreadable = 10
)

type statusResponse struct {
	Broker api.RemoteBroker `json:"broker"`
	Sweep  *api.RemoteSweep `json:"sweep,omitempty"`
}

// Status collects the view of every live broker. It does not access the store.
func (k *Service) Status(ctx context.Context) *api.RemoteStatus {
	s := &api.RemoteStatus{Brokers: []api.RemoteBroker{}}
	if k.node.Tiers.LacksStore() {
		s.Brokers = append(s.Brokers, api.RemoteBroker{Broker: k.node.Self(), Tiered: k.tierStatus()})
	}
	if k.store == nil {
		return s
	}
	s.Location = k.store.Location()
	if err := k.available(); err != nil {
		s.Unavailable = err.Error()
		return s
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	for _, o := range methodStatus.CallAll(ctx, k.node, k.node.LiveBrokers(), struct{}{}) {
		if o.Err != nil {
			continue
		}
		s.Brokers = append(s.Brokers, o.Result.Broker)
		if o.Result.Sweep != nil {
			s.Sweep = o.Result.Sweep
		}
	}
	return s
}

func (k *Service) serveStatus(context.Context, struct{}) (statusResponse, error) {
	b := api.RemoteBroker{Broker: k.node.Self(), Tiered: k.tierStatus()}
	if k.store == nil {
		return statusResponse{Broker: b}, nil
	}
	b.Location, b.Copied = k.store.Location(), k.copied()
	if h := k.health(); h.Cause != "" {
		b.Cause, b.Error, b.Since = string(h.Cause), h.Err.Error(), h.Since
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	b.Warning = k.placement
	return statusResponse{Broker: b, Sweep: k.sweep}, nil
}

func (k *Service) tierStatus() api.TierStatus {
	t := k.node.Tiers.Tiering()
	s := api.TierStatus{
		Bytes: t.Bytes, PendingBytes: t.PendingBytes, PendingSince: t.PendingSince, UploadError: t.UploadError,
		UnreadableCount: len(t.Damaged),
	}
	for _, d := range t.Damaged[:min(len(t.Damaged), maxUnreadable)] {
		s.Unreadable = append(s.Unreadable, api.UnreadableObject{
			Topic: d.Topic, Partition: d.Partition, From: d.From, To: d.To, Object: d.Key, Error: d.Err,
		})
	}
	return s
}
