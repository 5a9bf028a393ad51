package image

import (
	"fmt"
	"io"
	"net"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// The main thread must not enter a namespace, because it represents the process and cannot end.
func init() { runtime.LockOSThread() }

// namespace is a thread in new namespaces. The sockets and processes that it creates belong to them.
type namespace struct {
	thread int
	work   chan func()
	ended  chan struct{}
}

// newNamespace creates a network namespace, and others according to flags, until the test ends.
func newNamespace(t testing.TB, flags int) *namespace {
	n := &namespace{work: make(chan func()), ended: make(chan struct{})}
	go func() {
		runtime.LockOSThread() // The thread ends with the goroutine.
		for {
			select {
			case f := <-n.work:
				f()
			case <-n.ended:
				return
			}
		}
	}()
	t.Cleanup(func() { close(n.ended) })
	if _, err := within(n, func() (any, error) {
		n.thread = syscall.Gettid()
		return nil, syscall.Unshare(syscall.CLONE_NEWNET | flags)
	}); err != nil {
		t.Skipf("namespaces cannot be created: %v", err)
	}
	return n
}

// within calls f on the namespace's thread. It must return soon, because calls do not overlap.
func within[T any](n *namespace, f func() (T, error)) (result T, err error) {
	done := make(chan struct{})
	select {
	case n.work <- func() { result, err = f(); close(done) }:
		<-done
		return result, err
	case <-n.ended:
		return result, net.ErrClosed
	}
}

func (n *namespace) start(cmd *exec.Cmd) error {
	_, err := within(n, func() (any, error) { return nil, cmd.Start() })
	return err
}

func (n *namespace) output(cmd *exec.Cmd) (string, error) {
	var out strings.Builder
	cmd.Stdout, cmd.Stderr = &out, &out
	err := n.start(cmd)
	if err == nil {
		err = cmd.Wait()
	}
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", cmd, err, &out)
	}
	return out.String(), nil
}

// shell runs a script with the arguments $1, $2 and so on.
func (n *namespace) shell(t testing.TB, script string, args ...any) {
	t.Helper()
	cmd := exec.Command("sh", "-ec", script, "sh")
	for _, arg := range args {
		cmd.Args = append(cmd.Args, fmt.Sprint(arg))
	}
	_, err := n.output(cmd)
	testkit.Must(t, err)
}

// forward connects each client of a socket from this namespace to an IP address and port, until the socket is closed.
func (n *namespace) forward(socket net.Listener, to string) {
	for {
		client, err := socket.Accept()
		if err != nil {
			return
		}
		server, err := within(n, func() (net.Conn, error) { return net.Dial("tcp", to) })
		if err != nil {
			client.Close()
			continue
		}
		go func() { io.Copy(client, server); client.Close() }()
		go func() { io.Copy(server, client); server.Close() }()
	}
}
