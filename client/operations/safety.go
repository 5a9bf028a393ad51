package operations

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/internal/work"
)

// onlyInSyncSets is the warning for brokers that cannot confirm positions, such as Apache Kafka's.
const onlyInSyncSets = "The brokers that were asked cannot confirm the replicas' positions, so this result relies " +
	"only on the in-sync sets, which can be out of date."

const onlyProbes = "This user lacks Describe on the cluster, so this result relies only on the brokers' readiness " +
	"probes and on the topics that the user may describe."

// readSafety asks which brokers can stop. During an upgrade only some brokers can tell, so it tries the clients in
// turn. The result is nil if none supports the request, or if the user may not ask. Any other failure is an unknown
// result.
func readSafety(ctx context.Context, clients ...api.Client) (_ *api.Safety, forbidden bool) {
	for _, client := range clients {
		s, err := client.Safety(ctx)
		switch {
		case err == nil:
			return s, false
		case errors.Is(err, api.ErrUnsupported):
			return nil, false
		case api.HasStatus(err, http.StatusForbidden):
			return nil, true
		case !api.HasStatus(err, http.StatusNotFound):
			return &api.Safety{Unknown: err.Error()}, false
		}
	}
	return nil, false
}

// AskSafety sets r.Safety from the first client that can tell, or else r.WeakEvidence.
func (r *Status) AskSafety(ctx context.Context, clients ...api.Client) {
	var forbidden bool
	r.Safety, forbidden = readSafety(ctx, clients...)
	if forbidden {
		r.WeakEvidence, r.unproven = onlyProbes, "It is not known whether all brokers are in sync."
	} else if r.Safety == nil {
		r.WeakEvidence = onlyInSyncSets
	}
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
	r.AskSafety(ctx, clients...)
	switch {
	case r.Safety != nil:
		r.unproven = probeEach(ctx, adm, brokers, r.whyNotServing)
	case r.WeakEvidence == onlyProbes && r.hasNodes:
		r.unproven = probeEach(ctx, adm, brokers, whyNotInSync)
	}
}

// probeEach probes the brokers concurrently, and returns the first objection.
func probeEach(
	ctx context.Context, adm Client, brokers []int32, probe func(context.Context, api.Client, int32) string,
) (objection string) {
	ctx, cancel := context.WithTimeout(ctx, adm.optionalTimeout())
	defer cancel()
	ask := func(id int32) (string, error) { return probe(ctx, adm.API().At(id), id), nil }
	for _, o := range work.CallAll(brokers, ask) {
		objection = cmp.Or(objection, o.Result)
	}
	return objection
}

// whyNotServing finds a broker that replicates, but lacks its configured topics or has not opened its client ports. In
// the second case it rejects forwarded requests.
func (r *Status) whyNotServing(ctx context.Context, client api.Client, id int32) string {
	if !r.Safety.Of(id).HasMetadata {
		return ""
	}
	switch err := client.Get(ctx, "/readyz", nil); {
	case api.HasStatus(err, http.StatusBadGateway):
		return fmt.Sprintf("Broker %d does not serve clients yet.", id)
	case errors.Is(err, api.ErrStarting):
		return fmt.Sprintf("Broker %d is %s.", id, strings.TrimRight(err.Error(), ".\n"))
	}
	return ""
}

// whyNotInSync asks a broker's own probe, which needs no permission.
func whyNotInSync(ctx context.Context, client api.Client, id int32) string {
	err := client.Get(ctx, api.InSyncProbe, nil)
	if err == nil || errors.Is(err, api.ErrDrained) {
		return ""
	}
	return fmt.Sprintf("Broker %d has not shown that it is in sync (%v).", id, err)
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
	if slices.ContainsFunc(d.found, func(f Finding) bool { return f.Trouble }) {
		return
	}
	if says := cmp.Or(d.r.whyUnsafe(), d.r.unproven); says != "" {
		d.trouble(says, d.command("cluster status --check --wait"))
	}
}

func (r *Status) whyUnsafe() string {
	if r.Safety == nil {
		return ""
	}
	if r.Safety.Unknown != "" {
		return "It is not known whether a broker can stop: " + r.Safety.Unknown + "."
	}
	for _, b := range r.Brokers {
		switch s := r.Safety.Of(b.ID); {
		case s.Unconfirmed.Partitions > 0:
			return fmt.Sprintf("Broker %d has not confirmed that it is in sync with %s of %s.",
				b.ID, humanize.Plural(s.Unconfirmed.Partitions, "partition"), s.Unconfirmed.Names())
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

// waitingToStop names the brokers that have received a signal, and keep running because the cluster needs them.
func (d *diagnosis) waitingToStop() {
	if d.r.Safety == nil {
		return
	}
	for _, s := range d.r.Safety.Brokers {
		if !s.WaitsToStop {
			continue
		}
		reason := cmp.Or(s.Reason, "it waits for its turn, and its log says for which broker")
		d.found = append(d.found, Finding{
			Says:    fmt.Sprintf("Broker %d was told to stop, and keeps running for now: %s.", s.ID, reason),
			Warning: true,
		})
	}
}

// temporaryMessages says what a stop would delete, which CAN-STOP ignores.
func (d *diagnosis) temporaryMessages() {
	for _, p := range d.r.Pulses {
		if p.Temporary > 0 {
			d.note("Stopping " + StopDeletes(p) + ".")
		}
	}
}

// StopDeletes completes a sentence that begins with "stopping".
func StopDeletes(p *api.Pulse) string {
	return fmt.Sprintf("broker %d would delete %s in queues that are not durable",
		p.Broker, humanize.Plural(p.Temporary, "message"))
}

// tooFewReplicas names the topics that do not survive a stop. With a single broker, that is obvious.
func (d *diagnosis) tooFewReplicas() {
	if d.runningRestore() != nil {
		return // its replicas do not count yet
	}
	if s := d.r.Safety; s != nil && s.TooFewReplicas.Partitions > 0 && len(d.r.Brokers) > 1 {
		d.note(fmt.Sprintf("%s too few replicas to accept writes while a broker is stopped, in %s. "+
			"A topic needs at least three replicas for that, and more than its min.insync.replicas.",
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
			humanize.Plural(n, "partition"), s.TooFewReplicas.Names())
	}
	if s.StopsController {
		text += "; the controller would stop with it"
	}
	return text
}
