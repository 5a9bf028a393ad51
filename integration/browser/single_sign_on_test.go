package browser

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

const (
	// providerHost is another site than that of the brokers, so that the browser applies the cookies' SameSite.
	providerHost = "127.0.0.2"
	// The variables in which installProvider leaves its result.
	providerDir     = "BROWSER_TESTS_PROVIDER"
	providerProblem = "BROWSER_TESTS_PROVIDER_PROBLEM"
)

// installProvider installs oidc-provider, a certified OpenID Connect provider, unless that has been done. It must run
// before the tests leave the machine's network.
func installProvider() (remove func()) {
	dir := os.Getenv(providerDir)
	remove = func() { _ = os.RemoveAll(dir) }
	if dir != "" {
		return remove
	}

	dir, err := os.MkdirTemp("", "provider")
	if err == nil {
		_ = os.Setenv(providerDir, dir)
		err = os.CopyFS(dir, os.DirFS("provider"))
	}
	var out []byte
	if err == nil {
		npm := exec.Command("npm", "ci", "--prefer-offline", "--ignore-scripts", "--no-audit", "--no-fund",
			"--fetch-retries=0")
		npm.Dir = dir
		out, err = npm.CombinedOutput()
	}
	if err != nil {
		_ = os.Setenv(providerProblem, fmt.Sprintf("%v\n%.2000s", err, out))
	}
	return remove
}

func TestSingleSignOn(t *testing.T) {
	t.Parallel()
	if problem := os.Getenv(providerProblem); problem != "" {
		t.Skip("this test needs npm, and oidc-provider from its registry: ", problem)
	}
	ports, err := harness.FreePorts(1)
	testkit.Must(t, err)
	address := net.JoinHostPort(providerHost, fmt.Sprint(ports[0]))
	c := start(t, true, nil, "balsa.console.oidc.issuer=http://"+address, "balsa.console.oidc.client.id=console",
		"balsa.console.oidc.client.secret=hush", "listener.name.http.sasl.oauthbearer.sub.claim.name=email",
		"balsa.oauth.groups.claim=groups")
	c.run(`balsa topic create orders -p 1; balsa topic create salaries -p 1
		balsa role create staff; balsa role add staff Group:dev
		balsa acl allow Role:staff read,write --topic orders`)

	// The brokers have started without their provider.
	v := &tour{tab: newTab(t, c.console(1), lightWide), c: c}
	v.visits("http://" + address)
	program := filepath.Join(os.Getenv(providerDir), "provider.js")
	c.background(`node "$@"`, program, "http://"+address, v.root+"/console/login/oidc/callback")
	until(t, "the provider listens", func() error {
		nc, err := net.Dial("tcp", address)
		if err == nil {
			_ = nc.Close()
		}
		return err
	})

	// The login leads back to the page that the user has asked for.
	v.open("/console/topics")
	v.inspect("login")
	v.click("Log in with single sign-on")
	v.fill("name", "alice")
	v.run(chromedp.Evaluate[chromedp.Void](`document.querySelector("button").click()`))
	until(t, "the console shows the topics", func() error {
		const script = `document.readyState + " " + location.pathname`
		if at, err := v.try(chromedp.Evaluate[string](script)); err != nil || at != "complete /console/topics" {
			return fmt.Errorf("the browser is at %q (%w)", at, err)
		}
		return nil
	})
	v.shows(".who bdi", "^alice@example.org$")
	v.shows("tbody th", "^orders$")

	v.click("orders", "Produce a message")
	v.ask("value", "signed on")
	v.arrived(v.confirm())
	v.section("Log out")
	v.open("/console/topics")
	v.shows("h1", "^Log in$")
}
