package link

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/calls"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/service/link/definition"
)

// stallTime is how long a link may wait for one of its ends, and still be called running.
const stallTime = 5 * time.Second

// observed is what a run knows about itself, besides the progress of its window.
type observed struct {
	unclaimed     error // why this broker may not run the link yet
	sourceFailure error // why the last connection to the source has ended, until another one works
	connection
}

// connection is what a run knows about its present connection to the source.
type connection struct {
	connected, consuming bool
	yielding             bool // see mayTake
	demandFailure        error

	asked   time.Time // when the unanswered request for the backlog was sent, or zero
	backlog *int64
	// withheldSince is since when the source has had ready messages, but has delivered none to the link's consumer.
	withheldSince time.Time
	received      int64 // the window's count at the last request
}

// measure records the answer to a request for the backlog.
func (c *connection) measure(backlog, received int64) {
	c.asked, c.backlog = time.Time{}, nil
	if backlog >= 0 {
		c.backlog = &backlog
	}

	switch {
	case backlog <= 0 || !c.consuming || received != c.received:
		c.withheldSince = time.Time{}
	case c.withheldSince.IsZero():
		c.withheldSince = time.Now()
	}
	c.received = received
}

func (r *run) note(change func(*observed)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change(&r.observed)
}

// judge derives the state of a link from what was measured. Running is what remains when nothing is known to be wrong
// and both ends have answered (rule K4).
func judge(o observed, p progress, held int, destinationConnected bool) (state, reason string) {
	stalled := func(since time.Time) bool { return !since.IsZero() && time.Since(since) > stallTime }
	switch {
	case o.unclaimed != nil:
		return api.LinkStarting, o.unclaimed.Error()
	case p.trouble != nil && !destinationConnected:
		return api.LinkError, p.trouble.Error()
	case p.trouble != nil && held > 0:
		return api.LinkBlocked, p.trouble.Error()
	case held > 0 && (stalled(p.waitingSince) || p.alarm != ""):
		waited := time.Since(p.waitingSince).Round(time.Second)
		return api.LinkBlocked, cmp.Or(p.alarm, fmt.Sprintf("the destination has confirmed nothing for %v", waited))
	case o.sourceFailure != nil:
		return api.LinkError, o.sourceFailure.Error()
	case !o.connected || !destinationConnected:
		return api.LinkStarting, "it is connecting"
	case stalled(p.starvedSince) && held == 0:
		return api.LinkBlocked, "its broker has no memory for the next message"
	case o.demandFailure != nil:
		return api.LinkBlocked, "the queue in this cluster does not answer: " + o.demandFailure.Error()

	// While messages move, the answer waits behind them.
	case held > 0 || time.Since(p.lastMoved) < stallTime:
	case stalled(o.asked):
		return api.LinkBlocked, "the source does not answer"
	case stalled(o.withheldSince) && o.consuming:
		return api.LinkBlocked, "the queue has ready messages, but delivers none; " +
			"it may be paused, or have an active consumer"
	case o.yielding:
		return api.LinkRunning, "its consumers are still at the source"
	}
	return api.LinkRunning, ""
}

// describe returns the status of a link, as far as its definition determines it.
func (link *spec) describe(broker int32) api.Link {
	status := api.Link{
		LinkID: link.id, State: link.idle, Reason: link.reason, Broker: broker,
		From: describeEnd(link.from.End), To: describeEnd(link.to.End),
	}
	if !link.owner.IsAnonymous() {
		status.Owner = link.owner.LocalName()
	}
	if link.subscription != nil {
		status.From.Queue = link.subscription.queue
	}
	return status
}

func describeEnd(e definition.End) api.LinkEnd {
	end := api.LinkEnd{Protocol: e.Protocol, Queue: e.Queue, Address: e.Address}
	if len(e.URIs) > 0 {
		end.URI = e.URIs[0].Shown
	}
	if e.Exchange != nil {
		end.Exchange = *e.Exchange
	}
	if e.Key != nil {
		end.Key = *e.Key
	}
	return end
}

// status returns the status of a run.
func (r *run) status() api.Link {
	status := r.spec.describe(r.s.node.Self())
	if r.spec.idle != "" {
		return status
	}

	r.mu.Lock()
	o := r.observed
	r.mu.Unlock()
	p, held, connected := r.window.observe()
	status.State, status.Reason = judge(o, p, held, connected)
	status.From.URI, status.To.URI = r.from.uri().Shown, r.to.uri().Shown
	status.Since, status.LastMoved = r.since, p.lastMoved
	status.Moved, status.Unconfirmed = p.moved, int64(held)
	if o.backlog != nil {
		status.Backlog = new(*o.backlog + status.Unconfirmed)
	}
	if left, limited := r.left(); limited {
		status.Left = &left
	}
	return status
}

// report is the status of a run, with the version of its definition.
type report struct {
	Link    api.Link
	Version string
}

// methodStatus takes a virtual host, or "" for all.
var methodStatus = calls.Method[string, []report]{Kind: wire.KindLink, Name: "status"}

func (s *Service) localStatus(_ context.Context, vhost string) (reports []report, _ error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, r := range s.runs {
		if (vhost == "" || id.VHost == vhost) && r.wanted.Err() == nil {
			reports = append(reports, report{r.status(), r.spec.version})
		}
	}
	return reports, nil
}

// Status lists the links of a virtual host, or of all if it is empty. It asks the brokers that run them.
func (s *Service) Status(ctx context.Context, vhost string) []api.Link {
	// Begin with what the metadata says.
	img := s.node.Image()
	plan, brokers := s.planner.plan(img), candidates(img)
	links, asked := map[api.LinkID]api.Link{}, map[int32]bool{}
	for id, link := range plan {
		if vhost != "" && id.VHost != vhost {
			continue
		}
		status := link.describe(brokerOf(id, brokers))
		if left, known := img.Parameters.ShovelLeft(id.Definition()); known {
			status.Left = &left
		}
		if link.idle == "" {
			status.State, status.Reason = api.LinkUnknown, fmt.Sprintf("broker %d does not answer", status.Broker)
			asked[status.Broker] = true
		}
		links[id] = status
	}

	// A broker that answers, but has no run of the present definition, is about to start one.
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	answered := map[int32]bool{}
	for _, o := range methodStatus.CallAll(ctx, s.node, slices.Collect(maps.Keys(asked)), vhost) {
		answered[o.Node] = o.Err == nil
		for _, r := range o.Result {
			id := r.Link.LinkID
			if known := links[id]; known.State == api.LinkUnknown && known.Broker == o.Node &&
				plan[id].version == r.Version {
				links[id] = r.Link
			}
		}
	}
	list := make([]api.Link, 0, len(links))
	for _, status := range links {
		if status.State == api.LinkUnknown && answered[status.Broker] {
			status.State, status.Reason = api.LinkStarting, "its broker has not started it yet"
		}
		list = append(list, status)
	}

	slices.SortFunc(list, func(a, b api.Link) int {
		return cmp.Or(cmp.Compare(a.VHost, b.VHost), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Kind, b.Kind),
			cmp.Compare(a.Upstream, b.Upstream), cmp.Compare(a.UpstreamName, b.UpstreamName))
	})
	return list
}
