//go:build integration

package doors

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/prometheus/procfs"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// host is the address of a test's machine in its own network. The manual's examples use it too.
const host = "10.0.0.1"

const insideVariable = "DOORS_NAMESPACE"

// inOwnNetwork runs a test in a new process with its own network namespace, where it can use the default ports.
func inOwnNetwork(t *testing.T, test func(*testing.T)) {
	if os.Getenv(insideVariable) != "" {
		for _, step := range []string{"link set lo up", "address add " + host + "/24 dev lo"} {
			testkit.Must(t, exec.Command("ip", strings.Fields(step)...).Run())
		}
		test(t)
		return
	}

	t.Parallel()
	probe := exec.Command("ip", "link", "set", "lo", "up")
	probe.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNET}
	if err := probe.Run(); err != nil {
		t.Skipf("this test needs root and iproute2 for a network namespace: %v", err)
	}
	var pattern []string
	for part := range strings.SplitSeq(t.Name(), "/") {
		pattern = append(pattern, "^"+regexp.QuoteMeta(part)+"$")
	}
	inner := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.run="+strings.Join(pattern, "/"))
	inner.Env = append(os.Environ(), insideVariable+"=1", "BALSA_BIN="+program(t))
	inner.SysProcAttr = probe.SysProcAttr
	if out, err := inner.CombinedOutput(); err != nil || !strings.Contains(string(out), "--- PASS: "+t.Name()) {
		t.Errorf("the test in its own network failed (%v):\n%s", err, out)
	}
}

func program(t *testing.T) string {
	path, err := harness.Build()
	testkit.Must(t, err)
	return path
}

// command returns a command of a binary, without the settings of the test's environment.
func command(ctx context.Context, binary string, env []string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, binary, args...)
	isSetting := func(variable string) bool { return strings.HasPrefix(variable, "BALSA_") }
	cmd.Env = append(slices.DeleteFunc(os.Environ(), isSetting), env...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd
}

// run runs a command that must succeed, and returns its output.
func run(t *testing.T, args ...string) string {
	t.Helper()
	return runProgram(t, program(t), args...)
}

func runProgram(t *testing.T, binary string, args ...string) string {
	t.Helper()
	out, err := command(t.Context(), binary, nil, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("balsa %s: %v, want success\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

// broker is a process of balsa serve. It is killed when its test ends.
type broker struct {
	pid    int
	log    testkit.Buffer
	exited chan struct{}
	kill   func()
}

func launch(t *testing.T, env []string, args ...string) *broker {
	return launchProgram(t, program(t), env, args...)
}

func launchProgram(t *testing.T, binary string, env []string, args ...string) *broker {
	ctx, cancel := context.WithCancel(context.Background())
	b := &broker{exited: make(chan struct{})}
	cmd := command(ctx, binary, env, args...)
	cmd.Stdout, cmd.Stderr = &b.log, &b.log
	testkit.Must(t, cmd.Start())
	b.pid = cmd.Process.Pid
	go func() {
		_ = cmd.Wait()
		close(b.exited)
	}()

	b.kill = func() {
		cancel()
		<-b.exited
	}
	t.Cleanup(func() {
		b.kill()
		if t.Failed() {
			t.Logf("the log of balsa %s:\n%s", strings.Join(args, " "), b.log.String())
		}
	})
	return b
}

func (b *broker) isReady() bool { return strings.Contains(b.log.String(), " is ready: broker") }

func (b *broker) hasExited() bool {
	select {
	case <-b.exited:
		return true
	default:
		return false
	}
}

func (b *broker) awaitReady(t *testing.T) {
	t.Helper()
	testkit.Until(t, "the broker is ready", func() bool { return b.isReady() || b.hasExited() })
	if b.hasExited() {
		t.Fatal("the broker has exited, want it to become ready")
	}
}

// socket is a listening socket of a broker.
type socket struct {
	port    int
	address string // one at which it can be reached
	udp     bool
}

// sockets asks the operating system on which TCP and UDP sockets the broker listens.
func (b *broker) sockets(t *testing.T) (found []socket) {
	process, err := procfs.NewProc(b.pid)
	testkit.Must(t, err)
	descriptors, err := process.FileDescriptorTargets()
	testkit.Must(t, err)
	tables, err := procfs.NewFS("/proc/" + strconv.Itoa(b.pid))
	testkit.Must(t, err)

	add := func(inode uint64, ip net.IP, port uint64, udp bool) {
		if !slices.Contains(descriptors, fmt.Sprintf("socket:[%d]", inode)) {
			return
		}
		if ip.IsUnspecified() {
			ip = net.ParseIP(host)
		}
		found = append(found, socket{int(port), net.JoinHostPort(ip.String(), fmt.Sprint(port)), udp})
	}

	// The tables of IPv6 are missing if the kernel has none.
	const listening, unconnected = 10, 7
	tcp, err := tables.NetTCP() //nolint:staticcheck // netlink would list only the sockets of this namespace
	testkit.Must(t, err)
	tcp6, _ := tables.NetTCP6() //nolint:staticcheck // the same
	for _, s := range slices.Concat(tcp, tcp6) {
		if s.St == listening {
			add(s.Inode, s.LocalAddr, s.LocalPort, false)
		}
	}
	udp, err := tables.NetUDP()
	testkit.Must(t, err)
	udp6, _ := tables.NetUDP6()
	for _, s := range slices.Concat(udp, udp6) {
		if s.St == unconnected {
			add(s.Inode, s.LocalAddr, s.LocalPort, true)
		}
	}
	if len(found) < 5 {
		t.Fatalf("the broker has the sockets %v, want at least those for Kafka, HTTP and other brokers", found)
	}
	return found
}
