package operations

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/balsa-broker/balsa/api"
	"github.com/balsa-broker/balsa/internal/words"
)

// ReadSafety asks which brokers can stop. During an upgrade only some brokers can tell, so it tries the clients in
// turn. The result is nil if none supports the request, or if the user may not ask. Any other failure is an unknown
// result.
func ReadSafety(ctx context.Context, clients ...api.Client) *api.Safety {
	for _, client := range clients {
		s, err := client.Safety(ctx)
		switch {
		case err == nil:
			return s
		case errors.Is(err, api.ErrUnsupported), api.HasStatus(err, http.StatusForbidden):
			return nil
		case !api.HasStatus(err, http.StatusNotFound):
			return &api.Safety{Unknown: err.Error()}
		}
	}
	return nil
}

// addSafety asks one of the given brokers. If the cluster is already known to be unhealthy, the answer is optional.
func (r *Status) addSafety(ctx context.Context, adm Client, brokers []int32) {
	if len(r.Leaderless)+len(r.UnderReplicated) > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, adm.optionalTimeout())
		defer cancel()
	}
	clients := []api.Client{adm.API()}
	for _, id := range brokers {
		clients = append(clients, adm.API().At(id))
	}
	r.Safety = ReadSafety(ctx, clients...)
}

// applySafety copies the answer for each broker to r.Brokers.
func (r *Status) applySafety() {
	if r.Safety == nil {
		return
	}
	for i := range r.Brokers {
		b := &r.Brokers[i]
		s := r.Safety.Of(b.ID)
		b.CanStop = &s.CanStop
		if r.Safety.Unknown == "" {
			b.Up, b.NotWorking = b.Up && s.Up, s.NotWorking
		}
	}
}

// CanStopText returns "yes", "no", or a dash if the brokers do not report it.
func (b *Broker) CanStopText() string {
	switch {
	case b.CanStop == nil:
		return "-"
	case *b.CanStop:
		return "yes"
	}
	return "no"
}

// unconfirmed reports the first reason why the replicas' positions do not allow a stop. It adds nothing to an earlier
// problem, which is usually the cause.
func (d *diagnosis) unconfirmed() {
	s := d.r.Safety
	if s == nil || slices.ContainsFunc(d.found, func(f Finding) bool { return f.Trouble }) {
		return
	}
	if says := d.r.whyUnsafe(); says != "" {
		d.trouble(says, d.command("cluster status --check --wait"))
	}
}

func (r *Status) whyUnsafe() string {
	if r.Safety.Unknown != "" {
		return "It is not known whether a broker can stop: " + r.Safety.Unknown + "."
	}
	for _, b := range r.Brokers {
		switch s := r.Safety.Of(b.ID); {
		case s.Unconfirmed.Partitions > 0:
			return fmt.Sprintf("Broker %d has not confirmed that it is in sync with %s of %s.",
				b.ID, words.Plural(s.Unconfirmed.Partitions, "partition"), s.Unconfirmed.Names())
		case b.Voter && !s.HasMetadata:
			return fmt.Sprintf("Broker %d has not confirmed that it has the current metadata.", b.ID)
		}
	}
	for _, s := range r.Safety.Brokers {
		if !s.CanStop {
			return fmt.Sprintf("Broker %d %s.", s.ID, StopText(&s))
		}
	}
	return ""
}

// tooFewReplicas names the topics that do not survive a stop. With a single broker, that is obvious.
func (d *diagnosis) tooFewReplicas() {
	if s := d.r.Safety; s != nil && s.TooFewReplicas.Partitions > 0 && len(d.r.Brokers) > 1 {
		d.note(fmt.Sprintf("%s too few replicas to accept writes while a broker is stopped, in %s. "+
			"That takes three replicas, and more than min.insync.replicas.",
			hasText(s.TooFewReplicas.Partitions, "partition"), s.TooFewReplicas.Names()))
	}
}

// StopText says whether a broker can stop, and what would stop with it. It is the predicate of a sentence.
func StopText(s *api.BrokerSafety) string {
	if !s.CanStop {
		return "cannot stop yet: " + s.Reason
	}
	text := "can stop"
	if n := s.TooFewReplicas.Partitions; n > 0 {
		text += fmt.Sprintf(", but %s of %s would stop with it for lack of replicas",
			words.Plural(n, "partition"), s.TooFewReplicas.Names())
	}
	if s.StopsController {
		text += "; the controller would stop with it"
	}
	return text
}
