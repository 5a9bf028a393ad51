package clitest

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/balsa-broker/balsa/cli"
	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// Only one of the two clusters accepts a login, so a command fails if it mixes their addresses and credentials.
func TestProfilesSelectOneCluster(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	prod := otherBroker(t, kfake.EnableSASL(), kfake.Superuser("PLAIN", "ann", "secret"),
		kfake.SeedTopics(1, "in-prod"))
	test, c := otherBroker(t, kfake.SeedTopics(1, "in-test")), commands{t, ""}
	login := writeFile(t, "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=ann")
	password := writeFile(t, "secret")
	c.fails("profile create prod --client-config "+login, base.ExitUsage, "needs --brokers")
	prod.must("profile create prod --client-config " + login + " --password-file " + password)
	test.must("profile create test")
	test.fails("profile create prod", base.ExitExists, "--replace")
	c.fails("topic list --profile prd", base.ExitUsage, "only prod")
	c.fails("topic list --profile=", base.ExitUsage, "--profile is empty")
	_, _, warnings := c.run("topic list --brokers= --client-config " + login + ".missing")
	if !strings.Contains(warnings, "warning: --brokers is empty") {
		t.Errorf("no warning: %s", warnings)
	}
	c.fails("topic list --profile test --client-config "+login, base.ExitUsage, "cannot be combined")
	c.fails("topic list --profile prod --user bob", base.ExitUsage, "the password of bob is missing")
	prod.must("topic list --user ann -X security.protocol=SASL_PLAINTEXT -Xsasl.mechanism=PLAIN -Xsasl.password=secret")

	before := base.ReachedByDefault(base.DefaultBrokers)
	c.must("profile use prod")
	if !before || base.ReachedByDefault(base.DefaultBrokers) {
		t.Error("the commands that a starting broker suggests need --brokers exactly if there is a default profile")
	}
	c.must("profile list", "prod (default)")
	c.must("topic list", "in-prod")
	c.must("--profile test topic list", "in-test")
	for _, flag := range []string{"--brokers ", "-b", "-X bootstrap.servers=", "-Xbrokers="} {
		c.must("topic list "+flag+test.addr, "in-test")
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel() // Even a faulty command must not reach the default address.
	noAddress := " --client-config " + writeFile(t, "security.protocol=PLAINTEXT")
	for _, line := range []string{
		"topic list" + noAddress, "get missing" + noAddress, "topic list --brokers=", "queue list --http=",
		"cluster status --check --http " + test.addr,
	} {
		var out testkit.Buffer
		code := cli.Run(ended, strings.Fields("balsa "+line), strings.NewReader(""), &out, &out)
		if code == 0 || !strings.Contains(out.String(), "add --profile or --brokers") {
			t.Errorf("%s: exit code %d: %s", line, code, out.String())
		}
	}
	c.must("topic list --client-config "+writeFile(t, "bootstrap.servers="+test.addr), "in-test")
	c.fails("queue rollback q 1 --dry-run --profile prd", base.ExitUsage, "only prod")
	c.must("queue rollback q 1 --dry-run", "not validated")
	c.must("__complete topic list --profile p", "prod")
	c.awaits("__complete consume in", "in-prod")
	c.awaits("__complete topic consume --context test in", "in-test")
	var keyboard, screen fakeTerminal
	keyboard.WriteString("n\n")
	cli.Run(t.Context(), strings.Fields("balsa topic delete orders"), &keyboard, &screen, &screen)
	if !strings.Contains(screen.String(), "Profile prod: Continue?") {
		t.Errorf("the question does not name the profile: %s", screen.String())
	}

	t.Setenv("BALSA_PROFILE", "test")
	c.must("topic list", "in-test")
	c.notes("health --password-file "+password, "checks the local broker, not profile test")
	t.Setenv("BALSA_BROKERS", test.addr)
	c.fails("topic list", base.ExitUsage, "BALSA_PROFILE is set together with")
	t.Setenv("BALSA_PROFILE", "")
	c.must("topic list", "in-test")
	c.must("topic list --profile prod", "in-prod")
	t.Setenv("BALSA_CLIENT_CONFIG", login)
	c.must("topic list --profile test", "in-test")
	test.printsExactly("profile create test --replace", "test: saved\n", "BALSA_CLIENT_CONFIG is not saved")
	t.Setenv("BALSA_CLIENT_CONFIG", "")
	t.Setenv("BALSA_BROKERS", "")

	c.must("profile delete prod --dry-run")
	c.must("profile delete prod")
	c.fails("profile use prod", base.ExitNotFound, "only test")
	file := filepath.Join(os.Getenv("XDG_CONFIG_HOME"), "balsa", "profiles.json")
	testkit.Must(t, os.WriteFile(file, []byte("{,"), 0o600))
	test.fails("profile create other", base.ExitUsage, "profiles.json: line 1")
	test.must("topic list")
}
