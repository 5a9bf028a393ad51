package harness

import (
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"strconv"
	"sync"

	"github.com/balsa-broker/balsa/internal/testkit/loopback"
)

// ports holds the range of ports, from ports.next to ports.end, that this process may hand out. The process reserves
// the range by listening on the port just below it, so that other test processes choose another range.
var ports struct {
	sync.Mutex
	next, end int
	held      []net.Listener // the listeners that reserve ranges; never closed
}

// FreePorts returns ports that are free for TCP and UDP. They lie below the ephemeral range, so that no outgoing
// connection can take the port of a stopped broker. No port is returned twice, even by different test processes,
// because its broker may be down or not listening yet.
//
// BALSA_TEST_PORTS=28000 restricts the ports to 28000 through 28999, for people who share a machine.
func FreePorts(n int) ([]int, error) {
	const first, blocks, block = 10000, 22, 1000
	ports.Lock()
	defer ports.Unlock()
	var out []int
	for tries := 0; len(out) < n; {
		if ports.next < ports.end {
			if free(ports.next) {
				out = append(out, ports.next)
			}
			ports.next++
			continue
		}
		if tries++; tries > 10*blocks {
			return nil, fmt.Errorf("no free ports between %d and %d", first, first+blocks*block)
		}
		at := first + block*rand.IntN(blocks)
		if own, err := strconv.Atoi(os.Getenv("BALSA_TEST_PORTS")); err == nil {
			at = own
		}
		if l, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(at))); err == nil {
			ports.held, ports.next, ports.end = append(ports.held, l), at+1, at+block
		}
	}
	return out, nil
}

func free(port int) bool {
	// Any broker with default settings may take these ports for RocketMQ clients at any time, as may `balsa dev`.
	if port >= 10900 && port < 11000 {
		return false
	}
	if port == 10080 { // the only port of this range to which browsers refuse to connect
		return false
	}
	return loopback.Free(net.JoinHostPort("127.0.0.1", strconv.Itoa(port)))
}
