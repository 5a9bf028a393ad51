// Package loopback gives tests addresses to listen on.
package loopback

import (
	"fmt"
	"hash/fnv"
	"os"
	"runtime"
	"testing"
)

// Any returns a listen address with port 0. On Linux its loopback IP is unique to this test, because brokers keep
// dialing a killed peer and must not reach another test's broker that has reused the port.
func Any(t testing.TB) string {
	if runtime.GOOS != "linux" {
		return "127.0.0.1:0"
	}
	h := fnv.New32a()
	fmt.Fprint(h, os.Getpid(), t.Name())
	b := h.Sum(nil)
	return fmt.Sprintf("127.%d.%d.%d:0", b[1], b[2], 2+b[3]%250)
}
