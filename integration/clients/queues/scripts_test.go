package queues

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// Other languages' clients, as Debian has them. Each script works with three brokers, says to which it is connected, and goes on when that
// one was killed.
//
// These tests are not parallel: the brokers are those of the other tests, which wait until these are done.

// debian skips a test when a Debian package is missing. command must succeed when it is there.
func debian(t *testing.T, pkg string, command ...string) {
	t.Helper()
	if out, err := exec.Command(command[0], command[1:]...).CombinedOutput(); err != nil {
		t.Skipf("needs Debian's %s: %v %s", pkg, err, bytes.TrimSpace(out))
	}
}

// trio returns the addresses of three brokers, and a function that kills the one at a port. It runs again after the test.
func trio(t *testing.T) (addresses []string, kill func(port string)) {
	t.Helper()
	byPort := map[string]func(){}
	if *otherServer != "" || harness.InTeam() {
		for range 3 {
			p := newProxy(t, server(t))
			addresses = append(addresses, p.listener.Addr().String())
			byPort[port(addresses)] = p.kill
		}
	} else {
		server(t)
		for _, n := range shared.cluster.Nodes {
			addresses = append(addresses, n.KafkaAddr)
			byPort[port(addresses)] = func() {
				testkit.Must(t, n.Kill())
				t.Cleanup(func() { restart(t, n) })
			}
		}
	}
	return addresses, func(port string) {
		if byPort[port] == nil {
			t.Fatalf("no broker has port %q", port)
		}
		byPort[port]()
	}
}

// port is the port of the last address.
func port(addresses []string) string {
	last := addresses[len(addresses)-1]
	return last[strings.LastIndexByte(last, ':')+1:]
}

func TestPika(t *testing.T) {
	debian(t, "python3-pika", python, "-c", "import pika")
	runScript(t, python, "scripts/pika_client.py")
}

func TestPikaDelays(t *testing.T) {
	differs(t, "it needs a plugin for the exchange")
	debian(t, "python3-pika", python, "-c", "import pika")
	addresses, _ := trio(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, python, "scripts/pika_delays.py", unique(t), addresses[0])
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}

func TestKombu(t *testing.T) {
	debian(t, "python3-kombu", python, "-c", "import kombu")
	runScript(t, python, "scripts/kombu_client.py")
}

func TestBunny(t *testing.T) {
	debian(t, "ruby-bunny", "ruby", "-e", `require "bunny"`)
	runScript(t, "ruby", "scripts/bunny_client.rb")
}

func TestAnyEvent(t *testing.T) {
	debian(t, "libanyevent-rabbitmq-perl", "perl", "-MAnyEvent::RabbitMQ", "-e", "1")
	runScript(t, "perl", "scripts/anyevent_client.pl")
}

// python is Debian's: its packages are not there for others.
const python = "/usr/bin/python3"

// runScript runs a script of scripts/. When it prints "kill PORT", the broker there is killed. It must print "complete".
func runScript(t *testing.T, command ...string) {
	t.Helper()
	addresses, kill := trio(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, command[0], slices.Concat(command[1:], []string{unique(t)}, addresses)...)
	cmd.Env = append(os.Environ(), "PYTHONDONTWRITEBYTECODE=1")
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	in, err := cmd.StdinPipe()
	testkit.Must(t, err)
	out, err := cmd.StdoutPipe()
	testkit.Must(t, err)
	testkit.Must(t, cmd.Start())
	killed, complete := false, false
	for lines := bufio.NewScanner(out); lines.Scan(); {
		if port, ok := strings.CutPrefix(lines.Text(), "kill "); ok {
			kill(port)
			killed = true
			_, err := fmt.Fprintln(in)
			testkit.Must(t, err)
		}
		complete = complete || lines.Text() == "complete"
	}
	if err := cmd.Wait(); err != nil || !killed || !complete {
		t.Fatalf("%v, broker killed: %v, complete: %v\n%s", err, killed, complete, stderr.Bytes())
	}
}

// TestTools uses the commands of amqp-tools. Each connects anew, so that after a kill the next broker is asked.
func TestTools(t *testing.T) {
	debian(t, "amqp-tools", "amqp-publish", "--help")
	addresses, kill := trio(t)
	try := func(broker int, stdin, command string, args ...string) (string, error) {
		cmd := exec.CommandContext(t.Context(), command, append([]string{"--url=amqp://guest:guest@" + addresses[broker]}, args...)...)
		cmd.Stdin = strings.NewReader(stdin)
		out, err := cmd.CombinedOutput()
		return strings.TrimSpace(string(out)), err
	}
	run := func(broker int, stdin, command string, args ...string) string {
		t.Helper()
		out, err := try(broker, stdin, command, args...)
		if err != nil {
			t.Fatalf("%s %q: %v\n%s", command, args, err, out)
		}
		return out
	}
	q := unique(t)
	if got := run(0, "", "amqp-declare-queue", "--queue="+q, "--durable"); got != q {
		t.Errorf("declared %q", got)
	}
	run(0, "one\ntwo\nthree\n", "amqp-publish", "--routing-key="+q, "--persistent", "--line-buffered")
	// amqp-publish asks for no confirms, so it can end before the messages are committed.
	for end := time.Now().Add(patience); ; {
		got, err := try(1, "", "amqp-get", "--queue="+q)
		if got == "one" {
			break
		}
		if got != "" || time.Now().After(end) {
			t.Fatalf("got %q, %v", got, err)
		}
	}
	kill(port(addresses[:1]))
	// It gives each message to a command.
	if got := run(1, "", "amqp-consume", "--queue="+q, "--count=2", "--prefetch-count=1", "cat"); !strings.Contains(got, "two") || !strings.Contains(got, "three") {
		t.Errorf("consumed %q", got)
	}
	if got := run(2, "", "amqp-delete-queue", "--queue="+q); got != "0" {
		t.Errorf("deleted with %q messages", got)
	}
	// With an exchange it declares a queue that is deleted after it, and binds it.
	got := make(chan string)
	go func() {
		out, err := try(2, "", "amqp-consume", "--queue="+q+"-bound", "--exchange=amq.topic", "--routing-key=a.*", "--count=1", "cat")
		got <- fmt.Sprintf("%s, %v", out, err)
	}()
	for {
		run(1, "", "amqp-publish", "--exchange=amq.topic", "--routing-key=a.b", "--body=routed")
		select {
		case text := <-got:
			if text != "routed, <nil>" {
				t.Errorf("consumed %q", text)
			}
			return
		default:
		}
	}
}

// TestCelery runs a worker with its defaults and kills its broker between tasks.
func TestCelery(t *testing.T) {
	debian(t, "python3-celery", python, "-c", "import celery")
	addresses, kill := trio(t)
	var urls []string
	for _, a := range addresses {
		urls = append(urls, "amqp://guest:guest@"+a+"//")
	}
	done := filepath.Join(t.TempDir(), "done")
	env := append(os.Environ(), "BROKERS="+strings.Join(urls, ";"), "QUEUE="+unique(t), "DONE="+done, "PYTHONDONTWRITEBYTECODE=1")
	ctx, cancel := context.WithTimeout(t.Context(), 3*patience)
	defer cancel()
	worker := exec.CommandContext(ctx, python, "-m", "celery", "-A", "celery_app", "worker", "--pool=solo", "--loglevel=INFO")
	worker.Dir, worker.Env = "scripts", env
	worker.Cancel = func() error { return worker.Process.Signal(os.Interrupt) }
	worker.WaitDelay = 10 * time.Second
	log, err := worker.StderrPipe()
	testkit.Must(t, err)
	testkit.Must(t, worker.Start())
	connected := make(chan string, 100)
	printed := make(chan string, 1)
	go func() {
		var all strings.Builder
		for lines := bufio.NewScanner(log); lines.Scan(); {
			fmt.Fprintln(&all, lines.Text())
			if m := regexp.MustCompile(`Connected to amqp://.*:(\d+)//`).FindStringSubmatch(lines.Text()); m != nil {
				connected <- m[1]
			}
		}
		printed <- all.String()
	}()
	defer func() {
		cancel()
		text := <-printed
		_ = worker.Wait()
		if t.Failed() {
			t.Log(text)
		}
	}()
	send := func(first, end int) {
		t.Helper()
		client := exec.CommandContext(ctx, python, "celery_app.py", strconv.Itoa(first), strconv.Itoa(end))
		client.Dir, client.Env = "scripts", env
		if out, err := client.CombinedOutput(); err != nil {
			t.Fatalf("send tasks: %v\n%s", err, out)
		}
	}
	wait := func(tasks int) {
		t.Helper()
		for end := time.Now().Add(patience); ; time.Sleep(50 * time.Millisecond) {
			b, _ := os.ReadFile(done)
			lines := strings.Fields(string(b))
			missing := 0
			for i := range tasks {
				if !slices.Contains(lines, strconv.Itoa(i*i)) {
					missing++
				}
			}
			if missing == 0 {
				return
			}
			if time.Now().After(end) {
				t.Fatalf("%d of %d tasks are not done", missing, tasks)
			}
		}
	}
	at := next(t, "the worker's connection", connected)
	send(0, 20)
	wait(20)
	kill(at)
	send(20, 40)
	wait(40)
}
