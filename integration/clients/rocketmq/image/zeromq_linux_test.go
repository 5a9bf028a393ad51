package image

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

const (
	zeroMQPage = "docs/zeromq.md"
	// python is Debian's interpreter, for which the package python3-zmq installs pyzmq.
	python = "/usr/bin/python3"
)

// printed returns the first group of each match of a pattern in a file of the repository. There must be a match.
func printed(t testing.TB, file, pattern string) (found []string) {
	t.Helper()
	text := string(value(os.ReadFile(repository + "/" + file))(t))
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		found = append(found, match[1])
	}
	if len(found) == 0 {
		t.Fatalf("nothing in %s matches %s", file, pattern)
	}
	return found
}

// usePython runs a program of the manual. Each call of print must print the comment that follows it.
func usePython(ctx context.Context, program, _ string) error {
	var want []string
	for _, comment := range regexp.MustCompile(`print\(.*\)  # (.*)`).FindAllStringSubmatch(program, -1) {
		want = append(want, comment[1])
	}
	got, err := output(exec.CommandContext(ctx, python, "-c", program))
	if err == nil && got != strings.Join(want, "\n") {
		return fmt.Errorf("the program prints %q, want the lines %q", got, want)
	}
	return err
}

// followZeroMQSteps starts a container, runs the ZeroMQ commands of the README and the manual in it, and runs the
// manual's program on the host. The other protocols must stay open.
func followZeroMQSteps(t *testing.T, e engine, o options) {
	if _, err := output(exec.Command(python, "-c", "import zmq")); err != nil {
		t.Skip("needs pyzmq (Debian: apt-get install python3-zmq)")
	}

	// Publish the README's port and the page's range, at random ports of the host.
	readmePort := value(strconv.Atoi(printed(t, "README.md", `balsa zeromq bind (\d+)`)[0]))(t)
	var first, last int
	value(fmt.Sscanf(printed(t, zeroMQPage, `docker run .* -p \S+:(\d+-\d+) `)[0], "%d-%d", &first, &last))(t)
	o.ports = map[int]int{readmePort: 0}
	for port := first; port <= last; port++ {
		o.ports[port] = 0
	}
	c := startHealthy(t, e, o)

	const command = `(?m)^ {4}(?:\$ )?balsa (zeromq [^#\n]*)`
	for _, line := range slices.Concat(printed(t, "README.md", command), printed(t, zeroMQPage, command)) {
		if out := balsa(t, c, line); strings.Contains(out, "BALSA_ZEROMQ_LISTEN") {
			t.Errorf("balsa %s asks for a setting, although the ports should be open:\n%s", line, out)
		}
	}

	// The second run uses the README's queue instead of the page's first one.
	program := printed(t, zeroMQPage, "(?s)```python\n(.*?)```")[0]
	for _, text := range []string{program, strings.ReplaceAll(program, fmt.Sprint(first), fmt.Sprint(readmePort))} {
		text = regexp.MustCompile(`127\.0\.0\.1:\d+`).ReplaceAllStringFunc(text, func(address string) string {
			port := value(strconv.Atoi(strings.TrimPrefix(address, "127.0.0.1:")))(t)
			if _, published := o.ports[port]; !published {
				t.Fatalf("the program uses the port %d, which the page does not publish", port)
			}
			return c.published(port)
		})
		testkit.Must(t, e.onHost(t, "python="+text))
	}
	testkit.Must(t, e.asNeighbour(t, "amqp=balsa:5672", "console=balsa:9644"))
}

// allowConnect is what the page asks for before `zeromq connect`.
const allowConnect = "BALSA_ZEROMQ_CONNECT_HOSTS=127.0.0.1"

func checkZeroMQ(t *testing.T, e engine) {
	followZeroMQSteps(t, e, options{env: []string{allowConnect}})
}

func checkZeroMQDev(t *testing.T, e engine) {
	followZeroMQSteps(t, e, options{args: []string{"dev"}})
}

func checkZeroMQRange(t *testing.T, e engine) {
	followZeroMQSteps(t, e, options{env: append(printed(t, zeroMQPage, `-e (BALSA_\w+=[\w.:-]+)`), allowConnect)})
}

// A range of ZeroMQ ports opens nothing else, and a port that cannot be published comes with advice.
func checkZeroMQClosed(t *testing.T, e engine) {
	const bind = "zeromq bind 5557 --queue tasks"
	c := startHealthy(t, e, options{env: []string{"BALSA_ZEROMQ_LISTEN=0.0.0.0:5550-5599"}})
	contains(t, c.logs(), "because BALSA_ZEROMQ_LISTEN is set")
	testkit.Must(t, e.asNeighbour(t, allClosed...))
	c.remove()

	dev := []string{"dev", "--nodes=1"}
	c = startHealthy(t, e, options{args: dev, env: []string{"BALSA_CONTAINER_DEFAULTS=closed"}})
	contains(t, balsa(t, c, bind), "127.0.0.1:5557", "set BALSA_ZEROMQ_LISTEN")
	contains(t, balsa(t, c, "zeromq status"), "set BALSA_ZEROMQ_LISTEN")
	testkit.Must(t, e.asNeighbour(t, "closed=balsa:5557"))
	c.remove()

	// Peers of this endpoint would need no password, so the defaults must not open it beside ports that need one.
	login := []string{"RABBITMQ_DEFAULT_USER=shop", "RABBITMQ_DEFAULT_PASS=secret"}
	c = startHealthy(t, e, options{args: dev, env: login})
	contains(t, balsa(t, c, bind+" --as shop -X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=PLAIN "+
		"-X sasl.username=shop -X sasl.password=secret"), "set BALSA_ZEROMQ_LISTEN")
	testkit.Must(t, e.asNeighbour(t, "closed=balsa:5557"))
}
