// Package pods runs the Helm chart on a real Kubernetes cluster of one node, under a checked load.
package pods

import (
	"context"
	"errors"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/conda"
	"github.com/balsa-broker/balsa/internal/testkit/install"
)

// baseline is the released commit whose chart and image are upgraded.
const baseline = "496b4d79"

var (
	// The kubelet of 1.35 refuses cgroup v1 by default.
	condaPackages = []string{
		"kubernetes-server==1.34.3", "kubernetes-node==1.34.3", "kubernetes-client==1.34.3", "kubernetes-helm==4.2.0",
		"etcd==3.4.16", "coredns==1.8.4",
	}
	debianPackages = []string{"containerd", "runc", "containernetworking-plugins", "iptables", "conntrack"}
)

func TestMain(m *testing.M) {
	code := m.Run()
	harness.RemoveBuild()
	os.Exit(code)
}

// TestPrerequisites lets internal/tools/check install the programs before it starts any test with timeouts.
func TestPrerequisites(t *testing.T) { prerequisites(t) }

// prerequisites installs what node.sh and the scenarios need, and returns it as environment variables. It skips the
// test on a machine that cannot run pods.
func prerequisites(t *testing.T) []string {
	if _, err := os.Stat("/sys/fs/cgroup/memory"); err != nil {
		t.Skip("pods need Linux with cgroup v1")
	}
	if os.Geteuid() != 0 {
		t.Skip("pods need root")
	}
	for _, tool := range []string{"apt-get", "gcc", "ip", "jq", "openssl", "unshare"} {
		skipIfUnavailable(t, install.RequireTool(tool, "node.sh uses it"))
	}
	probe := exec.CommandContext(t.Context(), "unshare", "--map-root-user", "--net", "--mount", "--cgroup",
		"sh", "-ec", "ip link add probe type bridge; ls /proc/sys/net/bridge /proc/net/ip_tables_names")
	if out, err := probe.CombinedOutput(); err != nil {
		t.Skipf("pods need user namespaces, bridges with netfilter, and ip_tables: %v %s", err, out)
	}

	programs := conda.Bin(t, condaPackages...)
	runtime, err := installRuntime(t.Context())
	skipIfUnavailable(t, err)
	old, err := harness.BuildCommit(t.Context(), baseline)
	if !errors.Is(err, harness.ErrNoCommit) { // only the upgrade needs it
		testkit.Must(t, err)
	}
	return []string{"KUBE_PROGRAMS=" + programs, "KUBE_RUNTIME=" + runtime, "BASELINE_BIN=" + old}
}

func skipIfUnavailable(t *testing.T, err error) {
	t.Helper()
	if errors.Is(err, install.ErrUnavailable) {
		t.Skip(err)
	}
	testkit.Must(t, err)
}

// installRuntime returns a directory with the container runtime. Debian's packages are only unpacked, so they neither
// change the machine nor start services.
func installRuntime(ctx context.Context) (string, error) {
	dir, err := install.Dir("container-runtime")
	if err != nil {
		return "", err
	}
	unlock, err := install.Lock(ctx, dir)
	if err != nil {
		return "", err
	}
	defer unlock()

	// The package lists are private too, because the machine's may be missing or outdated.
	const script = `
		[ ! -e "$0/complete" ] || exit 0
		mkdir -p "$0/apt/partial" "$0/apt/lists/partial"
		cd "$0"
		apt() { apt-get -qq -o Debug::NoLocking=1 -o Dir::Cache="$0/apt" -o Dir::Cache::archives="$0/apt" \
			-o Dir::State::lists="$0/apt/lists" "$@"; }
		apt update
		apt install --download-only --reinstall --no-install-recommends "$@"
		for package in apt/*.deb; do dpkg --extract "$package" .; done
		rm -r apt
		touch complete`
	return dir, install.Download(ctx, "", "Debian", "sh", append([]string{"-ec", script, dir}, debianPackages...)...)
}

// onNode reports whether this process runs on the node. Otherwise it runs the test there, in a child process.
func onNode(t *testing.T) bool {
	if os.Getenv("KUBE_STATE") != "" {
		return true
	}
	env := prerequisites(t)
	binary, err := harness.Build()
	testkit.Must(t, err)
	self, err := os.Executable()
	testkit.Must(t, err)

	// The scenarios mostly wait, so they all run at once.
	args := []string{self, "-test.v", "-test.parallel=20", "-test.run=^" + t.Name() + "$/(" + *scenario + ")"}
	for _, name := range []string{"updates", "max-pause"} {
		args = append(args, "-"+name+"="+flag.Lookup(name).Value.String())
	}
	cmd := exec.CommandContext(t.Context(), "./node.sh", args...)
	cmd.Env = append(append(os.Environ(), env...), "BALSA_BIN="+binary)
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) } // lets the script clean up
	out, err := cmd.CombinedOutput()
	t.Log(strings.ReplaceAll(string(out), "\n", "\n| "))
	if err != nil || !strings.Contains(string(out), "--- PASS: "+t.Name()+"/") {
		t.Fatalf("the scenarios on the node did not pass: %v", err)
	}
	return false
}

// importImage makes a binary available as the image balsa:TAG.
func importImage(t *testing.T, tag, binary string) {
	script, err := filepath.Abs("node.sh")
	testkit.Must(t, err)
	_, err = run(t.Context(), "", script, "image", tag, binary)
	testkit.Must(t, err)
}
