package schema

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/calls"
	"github.com/balsa-broker/balsa/cluster/transport"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/service/schema/registry"
	"github.com/balsa-broker/balsa/service/schema/rest"
	"github.com/balsa-broker/balsa/service/schema/store"
	"github.com/balsa-broker/balsa/service/schema/topiclog"
)

var changeCall = calls.Method[*call, outcome]{Kind: wire.KindSchemaChange, Name: "change"}

// outcome is the leader's answer to a change. If the result is unknown, the call fails instead.
type outcome struct {
	Response rest.Encoded       `json:"response,omitempty"`
	Refusal  *api.RegistryError `json:"refusal,omitempty"`
	// NotStored is the reason why the broker could not handle the change now.
	NotStored string `json:"not_stored,omitempty"`
}

// forward runs a call on the leader of the topic, and repeats it for as long as that is safe.
func (s *instance) forward(ctx context.Context, c *call) (any, error) {
	backoff := retry.Backoff{Min: 10 * time.Millisecond, Max: 500 * time.Millisecond}
	var unknown error // of an attempt that may have been stored
	for {
		response, err := s.attempt(ctx, c)
		if err == nil {
			s.audit(c, "")
			if c.request.Kind == rest.Removal {
				_, _ = s.catchUp(ctx) // This broker should not serve the removed IDs until its next round.
			}
			return response, nil
		}
		if errors.Is(err, topiclog.ErrUnknownOutcome) {
			unknown = err
		}
		_, refused := errors.AsType[*api.RegistryError](err)
		repeatable := !refused && (unknown == nil || c.request.Kind != rest.Removal)
		if repeatable && backoff.Wait(ctx) == nil {
			continue
		}
		if unknown != nil {
			s.audit(c, " (outcome unknown)")
			return nil, unknown
		}
		return nil, err
	}
}

func (s *instance) attempt(ctx context.Context, c *call) (rest.Encoded, error) {
	t, err := s.ensureTopic(ctx)
	if err != nil {
		return "", err
	}
	var result outcome
	err = topiclog.AtLeader(ctx, s.o.Node, t, func(ctx context.Context, leader int32) (err error) {
		result, err = changeCall.Call(ctx, s.o.Node, leader, c)
		return err
	})
	switch {
	case errors.Is(err, topiclog.ErrNoLeader), errors.Is(err, transport.ErrUnreachable):
		return "", err
	case err != nil:
		return "", fmt.Errorf("%w: %w", topiclog.ErrUnknownOutcome, err)
	case result.Refusal != nil:
		return "", result.Refusal
	case result.NotStored != "":
		return "", errors.New(result.NotStored)
	}
	return result.Response, nil
}

// serveForwarded serves the change that another broker, or this one, has passed to the leader of the topic.
func (s *Service) serveForwarded(ctx context.Context, c *call) (outcome, error) {
	in := s.in(c.VHost)
	if in == nil {
		return outcome{NotStored: "the leader does not know the virtual host"}, nil
	}
	return in.serveChange(ctx, c)
}

// serveChange decides a call again on the leader, where no other change can intervene, and stores its records.
func (s *instance) serveChange(ctx context.Context, c *call) (outcome, error) {
	if err := c.match(); err != nil {
		return outcome{}, err
	}
	var value any
	err := s.writer.Change(ctx, func(view *topiclog.View) (_ []store.Record, err error) {
		if c.request.Kind == rest.Cluster {
			return nil, nil // An adoption needs only the records that the Writer adds before the first change.
		}
		session := s.session(view, c)
		session.Twins = &s.twins
		value, err = s.run(ctx, session, c)
		return session.Records, err
	})
	if errors.Is(err, topiclog.ErrBatchTooLarge) {
		err = registry.TooLarge.Errorf("Delete fewer versions at once: %v.", err)
	}
	switch refusal, refused := errors.AsType[*api.RegistryError](err); {
	case err == nil:
		return outcome{Response: rest.Encoded(store.Encode(value))}, nil
	case refused:
		return outcome{Refusal: refusal}, nil
	case errors.Is(err, topiclog.ErrUnknownOutcome):
		return outcome{}, errors.New("no majority has confirmed it")
	}
	return outcome{NotStored: err.Error()}, nil
}

func (s *instance) audit(c *call, remark string) {
	what := strings.TrimSuffix(c.Path+"?"+c.Query, "?")
	if c.VHost != "" {
		remark = " in vhost " + c.VHost + remark
	}
	s.o.Guard.Changed(c.Client, c.route(), fmt.Sprintf("%.1000s%s", what, remark))
}
