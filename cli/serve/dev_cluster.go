package serve

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/server"
)

const (
	devReadyPoll = 10 * time.Millisecond
	// devWaitNotice is how often balsa dev says why a broker is not ready yet.
	devWaitNotice = 15 * time.Second
	// devStartTimeout limits how long a request to start a broker waits until the broker is ready.
	devStartTimeout = time.Minute
)

var errDecommissioned = errors.New("was decommissioned")

// devCluster holds the running brokers of balsa dev. Only one goroutine may use it.
type devCluster struct {
	plan    *devPlan
	running map[int]devBroker
	failed  chan error // receives the first failure of a broker
	stopper net.Conn   // the caller that waits until all brokers have stopped, or nil
}

type devBroker struct {
	*server.Server
	options server.Options
}

func newDevCluster(plan *devPlan) *devCluster {
	return &devCluster{plan: plan, running: map[int]devBroker{}, failed: make(chan error, 1)}
}

// startAll starts the brokers of the plan and all other members of their cluster, and waits until they are ready. It
// leaves out decommissioned brokers. If it succeeds, at least one broker runs.
func (d *devCluster) startAll(ctx context.Context) error {
	for next := 1; next <= d.plan.size; {
		last := d.plan.size
		for id := next; id <= last; id++ {
			if err := d.launch(ctx, id); err != nil {
				return err
			}
		}
		for ; next <= last; next++ {
			switch err := d.awaitReady(ctx, next); {
			case errors.Is(err, errDecommissioned) && len(d.running) > 0:
				d.plan.warn("%v", err)
			case err != nil:
				return err
			default:
				d.includeMembers(d.running[next].Services().Node.Image())
			}
		}
	}
	return nil
}

// includeMembers extends the plan to members whose directory was deleted. It recognizes them by their address, because
// a broker of another process may have joined too.
func (d *devCluster) includeMembers(image *meta.Image) {
	for id := d.plan.size + 1; id <= maxDevNodes; id++ {
		member := image.Brokers[int32(id)]
		at, err := d.plan.addresses(id)
		if err != nil || member == nil {
			continue
		}
		listen := at["balsa.cluster.listen"]
		if member.ClusterAddr == cmp.Or(at["balsa.cluster.advertise"], listen) && portIsFree(listen) {
			d.plan.size = id
		}
	}
}

// launch starts a broker without waiting until it is ready.
func (d *devCluster) launch(ctx context.Context, id int) error {
	o, err := d.plan.options(id)
	if err != nil {
		return err
	}
	s, err := server.Start(ctx, o)
	if e, ok := errors.AsType[*server.SettingError](err); ok && strings.Contains(e.Problem, "port is taken") {
		return fmt.Errorf("broker %d: %w; --port-offset moves all default ports", id, err)
	}
	if err != nil {
		return err
	}
	d.running[id] = devBroker{s, o}
	d.plan.size = max(d.plan.size, id)
	go func() {
		select {
		case err := <-s.Failed():
			d.fail(err)
		case <-s.Done():
		}
	}()
	return nil
}

func (d *devCluster) fail(err error) {
	select {
	case d.failed <- err:
	default:
	}
}

// awaitReady waits until a running broker is ready. It stops a decommissioned broker, and returns errDecommissioned.
func (d *devCluster) awaitReady(ctx context.Context, id int) error {
	poll, notice := time.Tick(devReadyPoll), time.Tick(devWaitNotice)
	for {
		reason := d.running[id].Ready()
		if reason == nil {
			return nil
		}
		if errors.Is(reason, meta.ErrStaleBroker) {
			return cmp.Or(d.stop(id), fmt.Errorf("broker %d %w and stays stopped; delete its obsolete data in %s",
				id, errDecommissioned, d.plan.brokerDir(id)))
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("broker %d is not ready: %w", id, reason)
		case err := <-d.failed:
			d.fail(err) // The failure must also end the command.
			return err
		case <-notice:
			d.plan.warn("waiting for broker %d: %v", id, reason)
		case <-poll:
		}
	}
}

// apply performs one of devActions on a broker, and returns the state of the broker afterwards.
func (d *devCluster) apply(ctx context.Context, action string, id int) (state string, err error) {
	adds := action == "start" && id == d.plan.size+1
	if id > d.plan.size && !adds {
		return "", base.Errorf(base.ExitNotFound, "there is no broker %d; the highest ID is %d", id, d.plan.size)
	}
	switch action {
	case "kill":
		if b, runs := d.running[id]; runs {
			delete(d.running, id)
			b.Kill()
		}
		return "killed", nil
	case "stop":
		return "stopped", d.stop(id)
	case "restart":
		if err := d.stop(id); err != nil {
			return "", err
		}
	}
	if _, runs := d.running[id]; !runs {
		if err := d.launch(ctx, id); err != nil {
			return "", err
		}
	}
	if !d.majorityRuns() {
		return "started, but not ready until more brokers run", nil
	}
	ctx, cancel := context.WithTimeout(ctx, devStartTimeout)
	defer cancel()
	return "ready", d.awaitReady(ctx, id)
}

// majorityRuns reports whether, according to any running broker, enough brokers run to elect a controller.
func (d *devCluster) majorityRuns() bool {
	for _, b := range d.running {
		voters, up := b.Services().Node.Voters(), 0
		for _, id := range voters {
			if _, runs := d.running[int(id)]; runs {
				up++
			}
		}
		if up > len(voters)/2 {
			return true
		}
	}
	return len(d.running) == d.plan.size
}

// stop stops a broker gracefully, if it runs.
func (d *devCluster) stop(id int) error {
	b, runs := d.running[id]
	if !runs {
		return nil
	}
	delete(d.running, id)
	return b.Stop()
}

func (d *devCluster) stopAll() error {
	errs := make([]error, maxDevNodes)
	var stopping sync.WaitGroup
	for id, b := range d.running {
		stopping.Go(func() { errs[id-1] = b.Stop() })
	}
	stopping.Wait()
	return cmp.Or(errs...)
}

// options returns the options of the running brokers, ordered by ID.
func (d *devCluster) options() (all []server.Options) {
	for _, id := range slices.Sorted(maps.Keys(d.running)) {
		all = append(all, d.running[id].options)
	}
	return all
}

// status describes all brokers, ordered by ID.
func (d *devCluster) status() (all []devBrokerStatus) {
	for id := 1; id <= d.plan.size; id++ {
		s := devBrokerStatus{ID: id, State: "stopped"}
		if b, runs := d.running[id]; runs {
			s.State, s.Address = "ready", clientAddress(b.options.Config)
			if b.Ready() != nil {
				s.State = "not ready"
			}
			if address := b.HTTPAddress(); address != "" {
				s.Console = consoleURL(b.options.Config, address)
			}
		}
		all = append(all, s)
	}
	return all
}
