package server_test

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	"github.com/balsa-broker/balsa/server"
	"github.com/balsa-broker/balsa/server/servertest"
)

// restartable is a broker whose settings change between its starts.
type restartable struct {
	*servertest.Broker
	t        *testing.T
	settings map[string]string
	address  string
}

func newRestartable(t *testing.T) *restartable {
	r := &restartable{t: t, settings: loopback.Broker(t), address: loopback.Fixed(t)}
	r.settings["log.dirs"] = filepath.Join(t.TempDir(), "data")
	return r
}

func (r *restartable) start(protocol string) {
	r.settings["listeners"] = protocol + "://" + r.address
	r.Broker = servertest.Start(r.t, r.settings)
}

// tryOpen starts the broker without a login, stops it again, and returns why it did not become ready.
func (r *restartable) tryOpen(drop bool) error {
	r.settings["listeners"] = "PLAINTEXT://" + r.address
	s, err := server.Start(r.t.Context(), server.Options{Config: testbed.Config(r.t, r.settings), DropSecurity: drop})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(r.t.Context(), testkit.Timeout)
	defer cancel()
	return errors.Join(s.WaitReady(ctx), s.Stop())
}

func (r *restartable) client(options ...kgo.Opt) *kadm.Client {
	cl, err := kgo.NewClient(append(options, kgo.SeedBrokers(r.address))...)
	testkit.Must(r.t, err)
	r.t.Cleanup(cl.Close)
	return kadm.NewClient(cl)
}

func (r *restartable) as(user string) *kadm.Client {
	return r.client(kgo.SASL(scram.Auth{User: user, Pass: "password"}.AsSha256Mechanism()))
}

// operator connects through the local socket.
func (r *restartable) operator() *kadm.Client {
	socket := filepath.Join(r.settings["log.dirs"], server.LocalSocket)
	return r.client(kgo.Dialer(func(ctx context.Context, _, _ string) (net.Conn, error) {
		return server.DialLocal(ctx, socket)
	}))
}

func (r *restartable) createUser(name string) { r.createUserAs(r.operator(), name) }

func (r *restartable) createUserAs(adm *kadm.Client, name string) {
	r.t.Helper()
	altered, err := adm.AlterUserSCRAMs(r.t.Context(), nil, []kadm.UpsertSCRAM{
		{User: name, Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "password"},
	})
	testkit.Must(r.t, errors.Join(err, altered.Error()))
}

func (r *restartable) addRule(rule *kadm.ACLBuilder) {
	r.t.Helper()
	results, err := r.operator().CreateACLs(r.t.Context(), rule.ResourcePatternType(kadm.ACLPatternLiteral))
	testkit.Must(r.t, err)
	testkit.Must(r.t, results[0].Err)
}

func (r *restartable) wantCreation(who string, adm *kadm.Client, topic string, want error) {
	r.t.Helper()
	if _, err := adm.CreateTopic(r.t.Context(), 1, 1, nil, topic); !errors.Is(err, want) {
		r.t.Errorf("%s creates the topic %s: %v, want %v", who, topic, err, want)
	}
}

func TestClosedClusterDoesNotServeWithoutItsSecurity(t *testing.T) {
	t.Parallel()
	r := newRestartable(t)
	r.start("SASL_PLAINTEXT")
	r.createUser("admin")
	r.Stop()

	wantRefusal := func(situation string) {
		t.Helper()
		if err := r.tryOpen(false); err == nil || !strings.Contains(err.Error(), "was secured") {
			t.Fatalf("a start without a login %s: %v, want a refusal", situation, err)
		}
	}
	wantRefusal("after one with a login")
	testkit.Must(t, os.Remove(filepath.Join(r.settings["log.dirs"], datadir.SecurityFile)))
	wantRefusal("and without the directory's record")

	// Opening the cluster is asked for once.
	testkit.Must(t, r.tryOpen(true))
	r.start("PLAINTEXT")
	r.wantCreation("a client without a login", r.client(), "open", nil)
}

func TestNewClosedClusterDeniesAllButItsFirstUser(t *testing.T) {
	t.Parallel()
	r := newRestartable(t)
	r.start("SASL_PLAINTEXT")
	r.createUser("first")
	r.createUser("second")
	r.Stop()

	r.start("SASL_PLAINTEXT")
	r.wantCreation("the first user", r.as("first"), "a", nil)
	r.wantCreation("the second user", r.as("second"), "b", kerr.TopicAuthorizationFailed)

	// The role ends with the user, unless the user is created again with local access.
	deleteFirst := func() {
		deletion := []kadm.DeleteSCRAM{{User: "first", Mechanism: kadm.ScramSha256}}
		_, err := r.operator().AlterUserSCRAMs(t.Context(), deletion, nil)
		testkit.Must(t, err)
	}
	deleteFirst()
	r.addRule(kadm.NewACLs().Allow("User:second").AllowHosts().Clusters().Operations(kadm.OpAlter))
	r.createUserAs(r.as("second"), "first")
	r.wantCreation("a later user of the same name", r.as("first"), "c", kerr.TopicAuthorizationFailed)
	deleteFirst()
	r.createUser("first")
	r.wantCreation("the administrator, created again locally", r.as("first"), "d", nil)
}

func TestStoredRulesAreEnforcedWithoutAnAuthorizer(t *testing.T) {
	t.Parallel()
	r := newRestartable(t)
	r.start("PLAINTEXT")
	r.addRule(kadm.NewACLs().Deny("User:*").DenyHosts().Topics("denied").Operations(kadm.OpAll))
	r.addRule(kadm.NewACLs().Allow("User:narrow").AllowHosts().Topics("own").Operations(kadm.OpAll))
	r.wantCreation("a client without a login", r.client(), "any", nil)
	r.wantCreation("a client without a login", r.client(), "denied", kerr.TopicAuthorizationFailed)
	r.createUser("narrow")
	r.createUser("unnamed")
	r.Stop()

	// The cluster is in use, so a login does not take the access of a user without rules away.
	r.start("SASL_PLAINTEXT")
	r.wantCreation("a user without rules", r.as("unnamed"), "other", nil)
	r.wantCreation("a user without rules", r.as("unnamed"), "denied", kerr.TopicAuthorizationFailed)
	r.wantCreation("a user with a rule", r.as("narrow"), "own", nil)
	r.wantCreation("a user with a rule", r.as("narrow"), "foreign", kerr.TopicAuthorizationFailed)

	// Revoking a user's last rule does not make it a user without rules.
	node := r.Services().Node
	testkit.Until(t, "the restriction is recorded", func() bool { return node.Image().IsRestricted("User:narrow") })
	rules, _ := node.Image().Revocation("narrow")
	testkit.Must(t, node.Admin.ChangeACLs(t.Context(), rules, nil))
	r.wantCreation("a user whose rule was revoked", r.as("narrow"), "foreign", kerr.TopicAuthorizationFailed)
}

func TestDryRunEndsForGood(t *testing.T) {
	t.Parallel()
	const dryRun = "balsa.authorizer.dry.run"
	r := newRestartable(t)
	r.settings[dryRun], r.settings["super.users"] = "true", "User:admin"
	r.start("SASL_PLAINTEXT")
	r.createUser("clerk")
	r.wantCreation("a user in the dry run", r.as("clerk"), "a", nil)

	change := func(alter func(context.Context, []kadm.AlterConfig, ...int32) (kadm.AlterConfigsResponses, error),
		to kadm.AlterConfig,
	) {
		t.Helper()
		results, err := alter(t.Context(), []kadm.AlterConfig{to})
		testkit.Must(t, err)
		testkit.Must(t, results[0].Err)
	}
	operator, node := r.operator(), r.Services().Node
	change(operator.AlterBrokerConfigs, kadm.AlterConfig{Name: dryRun, Value: new("false")})
	change(operator.AlterBrokerConfigsState, kadm.AlterConfig{Name: "log.retention.ms", Value: new("864000000")})
	if kept := node.Image().ClusterConfig[dryRun]; kept != "false" {
		t.Errorf("after all settings were replaced, the dry run is %q, want false", kept)
	}

	testkit.Until(t, "the end of the dry run is stored", func() bool { return node.Config().Closure().DryRunEnded })
	change(operator.AlterBrokerConfigs, kadm.AlterConfig{Op: kadm.DeleteConfig, Name: dryRun})
	r.wantCreation("a user after the override was removed", r.as("clerk"), "b", kerr.TopicAuthorizationFailed)
}

func TestDataDirectoryIsClosedToOtherAccounts(t *testing.T) {
	t.Parallel()
	r := newRestartable(t)
	testkit.Must(t, os.Mkdir(r.settings["log.dirs"], 0o755))
	r.start("PLAINTEXT")
	info, err := os.Stat(r.settings["log.dirs"])
	testkit.Must(t, err)
	if info.Mode().Perm()&0o007 != 0 {
		t.Errorf("the data directory has the mode %o, want none for others", info.Mode().Perm())
	}
}
