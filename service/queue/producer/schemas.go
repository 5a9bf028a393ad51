package producer

import (
	"context"
	"errors"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/router"
	"github.com/balsa-broker/balsa/service/schema/validate"
)

// CheckSchemas applies the schema rules of all targets to a client's message, which must not be stored in any of them
// after an error. It may wait for the registry. The error is a *refusal.Error.
func (s *Producers) CheckSchemas(ctx context.Context, to []router.Target, m *message.Message) error {
	img := s.Node.Image()
	var r validate.Record
	scanned := false
	for i := range to {
		t := &to[i]
		if t.Topic.HoldsRegistry() {
			return refusal.IfReadOnly(t.Topic)
		}
		if !validate.Applies(img, t.Topic) {
			continue
		}
		if !scanned {
			r, scanned = m.SchemaParts(), true
		}
		keyed := r
		if t.Keyed {
			keyed.Key = []byte(t.Key)
		}
		check := s.Schemas.Begin(img, t.Topic)
		check.Add(&keyed)
		if err := check.Wait(ctx); errors.Is(err, validate.ErrUnavailable) {
			return refusal.Errorf(refusal.Unavailable, "%v", err)
		} else if err != nil {
			return refusal.Errorf(refusal.Invalid, "%v", err)
		}
	}
	return nil
}

// checkTargets is like CheckSchemas, but also refuses a message without a key, if compaction would delete it for that.
func (s *Producers) checkTargets(to []router.Target, m *message.Message) error {
	for i := range to {
		t := to[i].Topic
		if !to[i].Keyed && !t.HasLedger() && !t.HoldsRegistry() && config.Compacts(t.Configs, s.Node.Config()) {
			return refusal.Errorf(refusal.Invalid, "the topic '%s' is compacted, so each message needs a key", t.Name)
		}
	}
	return s.CheckSchemas(s.Ctx, to, m)
}

// CheckPublish returns the error that the targets' rules would cause in Publish, and stores nothing.
func (s *Producers) CheckPublish(vhost string, m *message.Message) error {
	if err := s.AwaitLease(s.Ctx); err != nil {
		return err
	}
	list := targets.Get().(*[]router.Target)
	defer targets.Put(list)
	*list, _ = router.Route(s.Node.Image(), vhost, m, (*list)[:0]) // Publish reports the errors of routing
	defer clear(*list)
	return s.checkTargets(*list, m)
}
