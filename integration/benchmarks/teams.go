//go:build benchmarks

package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/retry"
)

// teamCluster has the teams shop and bank, each with a listener that is tied to it.
type teamCluster struct {
	*Run
	*harness.Cluster
}

// withTeams returns a section that measures on a new teamCluster.
func withTeams(measure func(teamCluster) error) func(*Run) error {
	return func(r *Run) error {
		c, err := r.start(harness.Options{
			Nodes: 3, Dir: filepath.Join(r.dir, "cluster"), Listeners: []string{"PLAINTEXT", "SHOP", "BANK"},
			Set: []string{
				"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SHOP:PLAINTEXT,BANK:PLAINTEXT",
				"listener.name.shop.balsa.vhost=shop", "listener.name.bank.balsa.vhost=bank",
				"log.retention.check.interval.ms=1000",
			},
		})
		if err != nil {
			return err
		}
		defer c.Close()

		if err := errors.Join(createVHost(r.ctx, c, "shop"), createVHost(r.ctx, c, "bank")); err != nil {
			return err
		}
		return measure(teamCluster{r, c})
	}
}

func operatorOf(c *harness.Cluster) api.Client {
	return api.Client{Root: "http://" + c.Nodes[0].HTTPAddr}
}

func createVHost(ctx context.Context, c *harness.Cluster, name string) error {
	_, err := operatorOf(c).Do(ctx, http.MethodPut, api.Path("vhosts", name), nil, nil)
	return err
}

func limitStorage(ctx context.Context, c *harness.Cluster, team string, bytes int64) error {
	limit, err := operations.TeamLimitNamed("storage")
	if err != nil {
		return err
	}
	return limit.Set(ctx, operatorOf(c), team, &bytes, false)
}

// benchAs is Run.bench for a member of a team, or for a client of "/".
func (c teamCluster) benchAs(team, command string, args ...any) (benchReport, error) {
	listener := strings.ToUpper(team)
	if team == "/" {
		listener = "PLAINTEXT"
	}
	return c.bench(c.Addresses(listener), command, args...)
}

// beside runs a step while a load of the team bank runs.
func (c teamCluster) beside(step func() error, command string, args ...any) error {
	ctx, stop := context.WithCancel(c.ctx)
	defer stop()
	neighbor := teamCluster{&Run{ctx: ctx}, c.Cluster}
	ended := make(chan error, 1)
	go func() {
		_, err := neighbor.benchAs("bank", command, append(args, "--duration", "4m", "--timeout", "4m")...)
		ended <- err
	}()

	err := step()
	select {
	case early := <-ended:
		return errors.Join(err, fmt.Errorf("the load of the other team has ended early: %w", early))
	default:
		stop()
		<-ended //nolint:errcheck // The load was killed.
		return err
	}
}

func (c teamCluster) usageOf(team string) (use api.VHostUsage, err error) {
	err = harness.Until(c.timeout(time.Minute), time.Second, "ask for the usage", func() error {
		report, err := operatorOf(c.Cluster).Usage(c.ctx, api.UsageQuery{VHost: team})
		if err != nil {
			return err
		}
		if use = report.VHosts[0]; use.Now == nil || len(report.MissingBrokers) > 0 {
			return errors.New("the report is incomplete")
		}
		return nil
	})
	return use, err
}

// teamOverhead runs the same loads in turn as a team and in "/". Single runs vary by far more than the target, so each
// figure is the median of the ratios within many pairs.
func teamOverhead(c teamCluster) error {
	for _, team := range []string{"/", "shop"} {
		if _, err := c.benchAs(team, "produce", "--create", "-t", "read", "-s", 100, "-n", 3_000_000); err != nil {
			return err
		}
	}

	write := []any{"--create", "-p", 6, "-c", "retention.bytes=10000000", "-c", "segment.bytes=10000000"}
	for _, load := range []struct {
		name, command string
		args          []any
	}{
		{"Produce, large batches", "produce", slices.Concat(write, []any{"-s", 100, "-n", 1_000_000})},
		{"Produce, small requests", "produce", slices.Concat(write, []any{
			"-s", 100, "-n", 20_000, "--clients", 8, "--window", 4, "--linger", 0,
		})},
		{"Consume", "consume", []any{"-t", "read", "--fetch-bytes", 100_000}},
		{"Publish with confirms", "publish", []any{"-q", "jobs", "-n", 200_000, "--delete", "--yes"}},
	} {
		var rates, cpu []float64
		for pair := range c.rounds(21, 2) {
			order := []string{"/", "shop"}
			if pair%2 == 1 {
				slices.Reverse(order)
			}
			rate, seconds := map[string]float64{}, map[string]float64{}
			for _, team := range order {
				before := cpuSeconds(c.Nodes)
				result, err := c.benchAs(team, load.command, load.args...)
				if err != nil {
					return err
				}
				rate[team], seconds[team] = result.Rate, cpuSeconds(c.Nodes)-before
			}
			rates, cpu = append(rates, 100*rate["shop"]/rate["/"]), append(cpu, 100*seconds["shop"]/seconds["/"])
		}
		c.atLeast(load.name+": rate of a team, relative to /", "%", median(rates), 97, rates)
		c.info(load.name+": brokers' CPU time for a team, relative to /", "%", median(cpu), cpu)
	}
	return nil
}

// teamNeighbors measures a team with two clients beside one with a hundred times as many, all at full speed.
func teamNeighbors(c teamCluster) error {
	loads := []struct {
		name, command string
		args          []any
	}{
		{"Kafka", "produce", []any{
			"--create", "-p", 6, "-c", "retention.bytes=50000000", "-c", "segment.bytes=50000000", "--linger", 0,
			"--window", 100,
		}},
		{"AMQP", "publish", []any{"-q", "jobs", "-s", 1024, "--window", 100}},
	}
	for _, load := range loads {
		// rateBeside returns the bystander's rate beside a number of clients.
		rateBeside := func(clients int, own ...any) (rate float64, err error) {
			measure := func() error {
				args := slices.Concat(load.args, own, []any{"--clients", 2, "-d", "3s"})
				result, err := c.benchAs("shop", load.command, args...)
				rate = result.Rate
				return err
			}
			if clients == 0 {
				err = measure()
				return rate, err
			}
			err = c.beside(func() error { return errors.Join(retry.Sleep(c.ctx, 2*time.Second), measure()) },
				load.command, append(slices.Clone(load.args), "--clients", clients)...)
			return rate, err
		}

		var steady, ofEqual, ofAlone []float64
		for range c.rounds(3, 1) {
			alone, err1 := rateBeside(0)
			equal, err2 := rateBeside(2)
			crowded, err3 := rateBeside(200)
			paced, err4 := rateBeside(200, "--rate", alone/5)
			if err := errors.Join(err1, err2, err3, err4); err != nil {
				return err
			}
			steady = append(steady, 100*paced/(alone/5))
			ofEqual, ofAlone = append(ofEqual, 100*crowded/equal), append(ofAlone, 100*crowded/alone)
		}
		c.atLeast(load.name+", a bystander at a fifth of its highest rate: rate kept", "%", median(steady), 80, steady)
		c.atLeast(load.name+", at full speed: relative to an equal neighbor", "%", median(ofEqual), 80, ofEqual)
		c.info(load.name+", at full speed: relative to no neighbor", "%", median(ofAlone), ofAlone)
	}
	return nil
}

// killInTurn kills and restarts all brokers but the first, through which the operator and the AMQP clients connect.
func (c teamCluster) killInTurn(every time.Duration) error {
	for _, n := range c.Nodes[1:] {
		err := errors.Join(retry.Sleep(c.ctx, every), n.Kill(), retry.Sleep(c.ctx, 2*time.Second))
		if err := errors.Join(err, n.Start(), n.WaitReady(c.timeout(time.Minute))); err != nil {
			return err
		}
	}
	return nil
}

// teamKills compares the usage report with the loads' own counts, and then fills a team, while brokers are killed.
func teamKills(c teamCluster) error {
	// Both loads write and read.
	var loads errgroup.Group
	var records, messages benchReport
	loads.Go(func() (err error) {
		records, err = c.benchAs("shop", "latency", "--create", "-p", 6, "--rate", 20_000, "-d", "20s")
		return err
	})
	loads.Go(func() (err error) {
		messages, err = c.bench(c.Addresses("SHOP")[:1], "deliver", "-q", "a", "-q", "b", "-q", "c", "--clients", 3,
			"--rate", 10_000, "-d", "20s")
		return err
	})
	if err := errors.Join(c.killInTurn(4*time.Second), loads.Wait()); err != nil {
		return err
	}
	use, err := c.usageOf("shop")
	if err != nil {
		return err
	}
	deviation := func(counted int64) float64 {
		own := records.Records + messages.Records
		return 100 * max(float64(counted)-own, own-float64(counted)) / own
	}
	c.atMost("Messages in: deviation from the loads' count", "%", deviation(use.Period.MessagesIn), 1, nil)
	c.atMost("Messages out: deviation from the loads' count", "%", deviation(use.Period.MessagesOut), 1, nil)
	return c.fillTeam()
}

// fillTeam lets 200 clients write until their team is full, and measures a bystander while they keep trying.
func (c teamCluster) fillTeam() error {
	const limit = 1 << 30
	bystander := func() (float64, error) {
		result, err := c.benchAs("shop", "produce", "-s", 100, "--linger", 0, "--window", 100,
			"--clients", 2, "-d", "5s")
		return result.Rate, err
	}
	before, err := bystander()
	if err := errors.Join(err, limitStorage(c.ctx, c.Cluster, "bank", limit)); err != nil {
		return err
	}

	var stored int64
	var during float64
	err = c.beside(func() error {
		if err := c.killInTurn(2 * time.Second); err != nil {
			return err
		}
		err := harness.Until(c.timeout(2*time.Minute), 3*time.Second, "wait until the team is full", func() error {
			use, err := c.usageOf("bank")
			if err == nil && (use.Now.StoredBytes != stored || stored == 0) {
				stored = use.Now.StoredBytes
				err = fmt.Errorf("it has %d bytes, and grows", stored)
			}
			return err
		})
		if err == nil {
			during, err = bystander()
		}
		return err
	}, "produce", "--create", "-p", 6, "--clients", 200, "--window", 100)
	if err != nil {
		return err
	}

	after, err := bystander()
	c.atMost("A full team: distance of its stored bytes from the limit", "%",
		100*float64(max(stored-limit, limit-stored))/limit, 10, nil)
	c.atLeast("A bystander beside its 200 retrying clients: rate kept", "%", 200*during/(before+after), 80, nil)
	return err
}
