package serve

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/loglevel"
	"github.com/balsa-broker/balsa/internal/words"
	"github.com/balsa-broker/balsa/operations"
	"github.com/balsa-broker/balsa/server"
)

// maxDevNodes limits the number of brokers in balsa dev, so that their port ranges do not overlap. Kafka ports start at
// 9092, pairs of cluster and gossip ports at 9192, and HTTP ports at 9644.
const maxDevNodes = 9

func DevCommand() *cli.Command {
	return &cli.Command{
		Name: "dev", Usage: "run a test cluster in one process",
		Description: `The brokers listen for Kafka and AMQP clients on 127.0.0.1:9092, 9093 and so on, for RocketMQ
clients on 9876, 9877 and so on, and for HTTP on 9644, 9645 and so on. They share one process and therefore fail
together. For data that must survive, run balsa serve on several machines.

Examples:
  balsa dev
  balsa dev --secure  # writes client configurations to DIR/secure
  balsa dev --nodes 5 --data-dir /tmp/five --set num.partitions=6`,
		Flags: append([]cli.Flag{
			&cli.IntFlag{
				Name: "nodes", Aliases: []string{"n"}, Value: 3,
				Usage: fmt.Sprintf("number of brokers `N`, from 1 to %d", maxDevNodes),
			},
			&cli.StringFlag{Name: "data-dir", Value: "./balsa-dev", Usage: "`DIR` for the data of all brokers"},
			&cli.BoolFlag{Name: "secure", Usage: "enable TLS, authentication and ACLs"},
			&cli.StringFlag{Name: "log-level", Value: "warn", Usage: "debug, info, warn or error"},
			&cli.StringFlag{
				Name: "memory-limit", Usage: "memory limit `SIZE` for all brokers together",
				DefaultText: words.Bytes(server.MemoryLimit) + " each, raised as needed",
			},
		}, configFlags()...),
		Action: withExitLimit(dev),
	}
}

func dev(c *cli.Context) error {
	n := c.Int("nodes")
	if n < 1 || n > maxDevNodes {
		return base.Usagef("--nodes must be 1 to %d, not %d", maxDevNodes, n)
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
		errs := make([]error, len(brokers))
		var stopping sync.WaitGroup
		for i, r := range brokers {
			stopping.Go(func() { errs[i] = r.Stop() })
		}
		stopping.Wait()
		return cmp.Or(errs...)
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
			_ = r.WaitReady(c.Context) // Errors arrive on the channel `failed`.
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
		adminProblem = EnsureDevAdmin(c.Context, secured, all[0].Config.DataDir())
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

// silenceWarnings suppresses warnings while all brokers stop, since each would warn that the others are down.
func silenceWarnings(all []server.Options) {
	for _, o := range all {
		loglevel.Of(o.Logger).Set(loglevel.Root, "ERROR")
	}
}

// printDevReady prints the brokers' addresses. The argument `secured` is the directory with the client configurations;
// it is empty without --secure.
func printDevReady(w io.Writer, all []server.Options, dir, secured string) {
	var kafka []string
	console := "" // the first broker's console
	for _, o := range all {
		kafka = append(kafka, clientAddress(o.Config))
		console = cmp.Or(console, consoleText(o.Config, o.Config.HTTPListen()))
	}
	fmt.Fprintf(w, "%s is ready: %s at %s, data in %s%s\n", nameAndVersion(), words.Plural(len(all), "broker"), strings.Join(kafka, ","), dir, console)
	if secured != "" {
		printClientFiles(w, secured, all[0].Config.HTTPListen())
	}
	if !base.IsTerminal(w) {
		return
	}
	program := base.ProgramName()
	if secured != "" {
		fmt.Fprintf(w, "\n  export BALSA_CLIENT_CONFIG=%s", filepath.Join(secured, ClientProperties))
	}
	fmt.Fprintf(w, "\n  %s cluster status\n", program)
	fmt.Fprintf(w, "  %s topic create orders --partitions 6\n", program)
	fmt.Fprintf(w, "  %s bench produce --create --delete\n", program)
	fmt.Fprintln(w, "\nCtrl-C stops them.")
}

// devSettings returns the options of broker i of n. The argument `secured` is the directory with the certificates; it
// is empty without --secure.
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
	if i > 0 { // Only the first broker uses the default AMQP port, if it is free.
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
		static["listeners"] = SecureListener + "://" + at(9092, 1)
		if i == 0 && !portIsFree(secureAMQP) {
			static["balsa.amqp.listen"] = ""
		}
		if err := ApplySecureDefaults(secured, static); err != nil {
			return server.Options{}, err
		}
	}
	setDevRocketMQ(static, i)
	b, err := config.NewBroker(static)
	if err != nil {
		return server.Options{}, base.Usagef("%v", err)
	}
	o := serverOptions(b)
	o.Logger, o.Tail = server.NewLogger(b, c.App.ErrWriter)
	return o, nil
}

// secureDev creates the certificates, first user and client configurations for balsa dev, and returns their directory.
// It keeps the CA and user of an earlier run.
func secureDev(dataDir string, brokers int) (string, error) {
	dir := filepath.Join(dataDir, "secure")
	w := certRequest{hosts: []string{"localhost"}, days: certificateDays, force: true}
	for i := range brokers {
		w.brokers = append(w.brokers, "127.0.0.1:"+strconv.Itoa(9092+i))
	}
	_, err := w.create(dir)
	return dir, err
}

// printClientFiles lists the sample client configurations and explains how to log in to the console at the given HTTP
// address.
func printClientFiles(w io.Writer, dir, http string) {
	fmt.Fprintf(w, "\nClients need TLS and authentication. Sample configurations for the user %s:\n", firstUser)
	for _, t := range clientTemplates {
		fmt.Fprintf(w, "  %-*s  %s\n", len(dir)+len("/client-librdkafka.conf"), filepath.Join(dir, t.name), t.about)
	}
	fmt.Fprintf(w, "\nThe console and the manual are at https://%s/. The password of %s is in %s.\n", http, firstUser, filepath.Join(dir, adminPasswordFile))
}

// portIsFree reports whether the address can be bound.
func portIsFree(address string) bool {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return false
	}
	_ = l.Close()
	return true
}

// adminPasswordFile is the file with the first user's password, in the directory of certificates.
const adminPasswordFile = "admin.password"

// EnsureDevAdmin makes sure that the admin user of the sample client configurations exists and can log in. The argument
// `secured` is the directory of those configurations, and dataDir is the data directory of a running broker.
//
// Brokers create the admin user only in a cluster that has never had a user. It is therefore missing if another user
// was created while the cluster ran without --secure. If the admin user exists with a different password,
// EnsureDevAdmin does not replace the password, but returns an error that explains how to do so.
func EnsureDevAdmin(ctx context.Context, secured, dataDir string) error {
	ctx, cancel := context.WithTimeout(ctx, operations.StatusTimeout)
	defer cancel()
	passwordFile := filepath.Join(secured, adminPasswordFile)
	creation := createDevAdmin(ctx, passwordFile, dataDir)
	a, err := base.NewConnector(base.ConnectorOptions{Config: filepath.Join(secured, ClientProperties)})
	if err != nil {
		return err
	}
	cl, err := a.Dial(ctx, operations.StatusTimeout)
	switch {
	case err == nil:
		cl.Close()
		return nil
	case creation != nil:
		return fmt.Errorf("the user %s cannot be created: %w", firstUser, creation)
	case base.ExitCode(err) != base.ExitRefused:
		return err
	}
	complete := func(command string) string { return base.ProgramName() + " " + command }
	return fmt.Errorf("the user %s exists with a password other than that in %s, so the client configurations there do not work. To set that password, run:\n  %s",
		firstUser, passwordFile, words.Command(complete, "user password", []string{firstUser}, "--local", "--data-dir", dataDir, "--password-file", passwordFile))
}

// createDevAdmin creates the first user through a broker's local socket, unless the user exists.
func createDevAdmin(ctx context.Context, passwordFile, dataDir string) error {
	socket, err := base.FindSocket(dataDir)
	if err != nil {
		return err
	}
	cl, err := base.DialLocal(ctx, socket, operations.StatusTimeout)
	if err != nil {
		return err
	}
	defer cl.Close()
	adm := operations.NewClient(cl)
	if exists, err := operations.UserExists(ctx, adm, firstUser); exists || err != nil {
		return err
	}
	password, err := os.ReadFile(passwordFile)
	if err != nil {
		return err
	}
	return operations.SetPassword(ctx, adm, firstUser, strings.TrimRight(string(password), "\r\n"),
		[]int8{meta.ScramSHA256})
}
