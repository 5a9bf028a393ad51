package harness

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// Start starts the broker's process and returns at once.
func (n *Node) Start() error {
	if InTeam() {
		return errInTeam
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.cmd != nil {
		select {
		case <-n.done: // the previous process has exited
		default:
			return fmt.Errorf("broker %d runs already", n.ID)
		}
	}
	args := []string{
		cmp.Or(n.Binary, n.c.o.Binary), "serve", "--node-id", strconv.Itoa(n.ID), "--data-dir", n.Dir,
		"--kafka-listen", n.listen(), "--cluster-listen", n.ClusterAddr,
		"--gossip-listen", n.GossipAddr, "--http-listen", n.HTTPAddr,
	}
	args = append(args, n.args...)
	fromEnvironment := strings.Fields(os.Getenv("BALSA_SET"))
	for _, s := range slices.Concat(fromEnvironment, n.rocketMQSettings(), n.c.o.Set, n.Set) {
		args = append(args, "--set", s)
	}
	args = append(append([]string{}, n.Wrap...), args...)
	if n.c.o.Net != nil {
		args = n.c.o.Net.Command(n.ID, args)
	}
	if n.c.o.Containers != nil {
		var err error
		if args, err = n.c.o.Containers.command(n, n.c.o.Env, args); err != nil {
			return err
		}
	}
	log, err := os.OpenFile(n.Log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env = append(append(brokerEnv(), faultyEnv+"="+n.faultsFile()), n.c.o.Env...)
	cmd.Stdout, cmd.Stderr = log, log
	ownGroup(cmd)
	if err := n.c.o.Launcher.Start(cmd, n.ID, n.ClusterAddr, n.GossipAddr); err != nil {
		return err
	}
	n.cmd, n.done = cmd, make(chan struct{})
	go func(done chan struct{}) {
		_ = cmd.Wait()
		close(done)
	}(n.done)
	return nil
}

// brokerEnv returns this process's environment without BALSA_*, which a broker would interpret as settings.
func brokerEnv() []string {
	return slices.DeleteFunc(os.Environ(), func(kv string) bool { return strings.HasPrefix(kv, "BALSA_") })
}

// Running reports whether the broker's process exists, even if it is frozen.
func (n *Node) Running() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.cmd == nil {
		return false
	}
	select {
	case <-n.done:
		return false
	default:
		return true
	}
}

// Pid returns the ID of the running process, or 0.
func (n *Node) Pid() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.cmd == nil {
		return 0
	}
	return n.cmd.Process.Pid
}

// WaitReady waits until /readyz returns 200. It fails if the process exits or ctx ends first.
func (n *Node) WaitReady(ctx context.Context) error {
	client := n.c.httpClient()
	last := ""
	for {
		n.mu.Lock()
		done := n.done
		n.mu.Unlock()
		select {
		case <-done:
			return fmt.Errorf("broker %d ended before it was ready\n%s", n.ID, n.Tail(2000))
		case <-ctx.Done():
			return fmt.Errorf("broker %d not ready (%s): %w\n%s", n.ID, last, ctx.Err(), n.Tail(2000))
		case <-time.After(10 * time.Millisecond):
		}
		req, _ := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.HTTPAddr+"/readyz", nil)
		resp, err := client.Do(req)
		if err != nil {
			last = err.Error()
			continue
		}
		b, _ := io.ReadAll(io.LimitReader(resp.Body, 4096))
		_ = resp.Body.Close()
		if resp.StatusCode == http.StatusOK {
			return nil
		}
		last = strings.TrimSpace(string(b))
	}
}

func (n *Node) signal(s syscall.Signal) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.cmd == nil {
		return errors.New("not running")
	}
	if n.c.o.Containers != nil {
		return n.c.o.Containers.signal(n.ID, s, n.done)
	}
	return n.cmd.Process.Signal(s)
}

func (n *Node) wait() {
	n.mu.Lock()
	done := n.done
	n.mu.Unlock()
	<-done
	n.mu.Lock()
	n.cmd = nil
	n.mu.Unlock()
}

// Kill sends SIGKILL and waits until the process has exited.
func (n *Node) Kill() error {
	if err := n.signal(syscall.SIGKILL); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	n.wait()
	return nil
}

// Stop sends SIGTERM and waits up to 60 seconds for the process to exit.
func (n *Node) Stop() error {
	if err := n.signal(syscall.SIGTERM); err != nil {
		return err
	}
	n.mu.Lock()
	done := n.done
	n.mu.Unlock()
	select {
	case <-done:
	case <-time.After(60 * time.Second):
		_ = n.signal(syscall.SIGQUIT)
		_ = n.Kill()
		return fmt.Errorf("broker %d did not stop in 60 s\n%s", n.ID, n.Tail(6000))
	}
	n.wait()
	return nil
}

// Tail returns the end of the broker's log.
func (n *Node) Tail(max int) string {
	b, _ := os.ReadFile(n.Log)
	if len(b) > max {
		b = b[len(b)-max:]
	}
	return string(bytes.TrimSpace(b))
}

// StartJoining starts the broker and makes it join the gossip address of another cluster.
func (n *Node) StartJoining(gossip string) error {
	n.args = append(n.args, "--join", gossip)
	return n.Start()
}

// Printed reports whether the broker's log contains a text.
func (n *Node) Printed(text string) bool {
	b, _ := os.ReadFile(n.Log)
	return bytes.Contains(b, []byte(text))
}

// TrimLog empties the broker's log if it is larger than max bytes.
func (n *Node) TrimLog(max int64) error {
	fi, err := os.Stat(n.Log)
	if err != nil || fi.Size() <= max {
		return err
	}
	return os.Truncate(n.Log, 0)
}

// CPUSeconds returns the user and system time of a process on Linux, or -1 if it is unknown.
func CPUSeconds(pid int) float64 {
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	_, rest, _ := strings.Cut(string(b), ") ")
	f := strings.Fields(rest)
	if len(f) < 13 {
		return -1
	}
	u, _ := strconv.ParseFloat(f[11], 64)
	s, _ := strconv.ParseFloat(f[12], 64)
	return (u + s) / 100
}
