package cli

import (
	"cmp"
	"fmt"
	"io"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/loglevel"
	"github.com/balsa-broker/balsa/internal/words"
	"github.com/balsa-broker/balsa/server"
)

// maxDevNodes keeps the ports of dev's brokers apart: Kafka from 9092, cluster and gossip in pairs from 9192, HTTP
// from 9644.
const maxDevNodes = 9

func devCommand() *cli.Command {
	return &cli.Command{
		Name: "dev", Usage: "run a cluster in one process, to try things out",
		Description: "Kafka on 127.0.0.1:9092, 9093, ...; HTTP on 9644, 9645, ... One process is one fate: for data that must live, run\n" +
			"balsa serve on several machines.\n\n" +
			"Examples:\n" +
			"  balsa dev\n" +
			"  balsa dev --secure       with certificates, a user and configurations for clients in DIR/secure\n" +
			"  balsa dev --nodes 5 --data-dir /tmp/five --set num.partitions=6",
		Flags: append([]cli.Flag{
			&cli.IntFlag{Name: "nodes", Aliases: []string{"n"}, Value: 3, Usage: fmt.Sprintf("`N` brokers, 1 to %d", maxDevNodes)},
			&cli.StringFlag{Name: "data-dir", Value: "./balsa-dev", Usage: "`DIR` for the data of all brokers"},
			&cli.BoolFlag{Name: "secure", Usage: "encrypt everything, ask clients for a login and check their rights"},
			&cli.StringFlag{Name: "log-level", Value: "warn", Usage: "debug, info, warn or error"},
			&cli.StringFlag{Name: "memory-limit", Usage: "`SIZE` that all brokers together stay under", DefaultText: words.Bytes(server.MemoryLimit) + " each"},
		}, configFlags()...),
		Action: dev,
	}
}

func dev(c *cli.Context) error {
	if _, err := arguments(c, 0, 0, ""); err != nil {
		return err
	}
	n := c.Int("nodes")
	if n < 1 || n > maxDevNodes {
		return usagef("--nodes is 1 to %d, not %d", maxDevNodes, n)
	}
	secured := ""
	if c.Bool("secure") {
		var err error
		if secured, err = secureDev(c.String("data-dir"), n); err != nil {
			return err
		}
	}
	all := make([]server.Options, n)
	for i := range all {
		s, err := devSettings(c, secured, i, n)
		if err != nil {
			return err
		}
		all[i] = s
	}
	if err := prepareProcess(c, all[0].Logger, n); err != nil {
		return err
	}
	brokers := make([]*server.Server, 0, n)
	stop := func() error {
		errs := make(chan error, len(brokers))
		var stopping sync.WaitGroup
		for _, r := range brokers {
			stopping.Go(func() { errs <- r.Stop() })
		}
		stopping.Wait()
		close(errs)
		for err := range errs {
			if err != nil {
				return err
			}
		}
		return nil
	}
	failed := make(chan error, n)
	for _, s := range all {
		r, err := server.Start(c.Context, s)
		if err != nil {
			_ = stop()
			return err
		}
		brokers = append(brokers, r)
		go func() {
			select {
			case err := <-r.Failed():
				failed <- err
			case <-r.Done():
			}
		}()
	}
	ready := make(chan struct{})
	go func() {
		defer close(ready)
		for _, r := range brokers {
			_ = r.WaitReady(c.Context) // its error comes through failed
		}
	}()
	select {
	case <-ready:
	case err := <-failed:
		_ = stop()
		return err
	case <-c.Context.Done():
		return stop()
	}
	var adminProblem error
	if secured != "" {
		adminProblem = ensureDevAdmin(c.Context, secured, all[0].Config.DataDir())
	}
	printDevReady(c.App.Writer, all, c.String("data-dir"), secured)
	if adminProblem != nil && c.Context.Err() == nil {
		fmt.Fprintf(c.App.ErrWriter, "\nbalsa: warning: %v\n", adminProblem)
	}
	select {
	case <-c.Context.Done():
		if !c.IsSet("log-level") {
			silenceWarnings(all)
		}
		return stop()
	case err := <-failed:
		_ = stop()
		return err
	}
}

// silenceWarnings keeps warnings out of the log while all brokers stop: each would tell that it misses the others.
func silenceWarnings(all []server.Options) {
	for _, o := range all {
		loglevel.Of(o.Logger).Set(loglevel.Root, "ERROR")
	}
}

// printDevReady says where the brokers are. secured is the folder with the files for clients, or empty.
func printDevReady(w io.Writer, all []server.Options, dir, secured string) {
	var kafka []string
	console := "" // that of the first broker
	for _, o := range all {
		kafka = append(kafka, clientAddress(o.Config))
		console = cmp.Or(console, consoleText(o.Config, o.Config.HTTPListen()))
	}
	fmt.Fprintf(w, "%s is ready: %s at %s, data in %s%s\n", nameAndVersion(), words.Plural(len(all), "broker"), strings.Join(kafka, ","), dir, console)
	if secured != "" {
		printClientFiles(w, secured, all[0].Config.HTTPListen())
	}
	if !isTerminal(w) {
		return
	}
	program := programName()
	if secured != "" {
		fmt.Fprintf(w, "\n  export BALSA_CLIENT_CONFIG=%s", filepath.Join(secured, clientProperties))
	}
	fmt.Fprintf(w, "\n  %s cluster status\n", program)
	fmt.Fprintf(w, "  %s topic create orders --partitions 6\n", program)
	fmt.Fprintf(w, "  %s bench produce --create --delete\n", program)
	fmt.Fprintln(w, "\nCtrl-C stops them.")
}

// devSettings are those of the i-th of n brokers. secured is the folder of their certificates, or empty.
func devSettings(c *cli.Context, secured string, i, n int) (server.Options, error) {
	static, err := staticSettings(c)
	if err != nil {
		return server.Options{}, err
	}
	at := func(base, step int) string { return "127.0.0.1:" + strconv.Itoa(base+step*i) }
	static["node.id"] = strconv.Itoa(i + 1)
	static["log.dirs"] = filepath.Join(c.String("data-dir"), "broker-"+strconv.Itoa(i+1))
	static["listeners"] = defaultListener + "://" + at(9092, 1)
	static["balsa.cluster.listen"] = at(9192, 2)
	static["balsa.gossip.listen"] = at(9193, 2)
	static["balsa.http.listen"] = at(9644, 1)
	if i > 0 { // the first has the default port, if nobody else has it
		static["balsa.amqp.listen"] = ""
	}
	static["balsa.bootstrap.expect"] = strconv.Itoa(n)
	static["balsa.log.level"] = c.String("log-level")
	var others []string
	for j := range n {
		if j != i {
			others = append(others, "127.0.0.1:"+strconv.Itoa(9193+2*j))
		}
	}
	static["balsa.join"] = strings.Join(others, ",")
	if secured != "" {
		static["listeners"] = secureListener + "://" + at(9092, 1)
		if i == 0 && !portIsFree(secureAMQP) {
			static["balsa.amqp.listen"] = ""
		}
		if err := applySecureDefaults(secured, static); err != nil {
			return server.Options{}, err
		}
	}
	b, err := config.NewBroker(static)
	if err != nil {
		return server.Options{}, usagef("%v", err)
	}
	o := serverOptions(b)
	o.Logger, o.Tail = server.NewLogger(b, c.App.ErrWriter)
	return o, nil
}
