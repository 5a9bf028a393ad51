//go:build unix

package harness

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// AwaitStop waits until SIGSTOP has taken effect. Only the main thread receives the signal, and the others continue
// until that thread has been scheduled. On a busy machine, that is long enough to answer a request.
func AwaitStop(pid int) error {
	ctx, cancel := context.WithTimeout(context.Background(), testkit.Timeout)
	defer cancel()
	return Until(ctx, time.Millisecond, "the process has stopped", func() error {
		if stopIsPending(pid) {
			return errors.New("SIGSTOP is still pending")
		}
		return nil
	})
}

// stopIsPending returns false if the process has ended, or if the system has no /proc.
func stopIsPending(pid int) bool {
	content, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	status := string(content)

	// A second signal stays pending as long as the process is stopped.
	if strings.Contains(status, "\nState:\tT") {
		return false
	}

	var pending uint64
	_, mask, _ := strings.Cut(status, "\nShdPnd:\t")
	_, _ = fmt.Sscanf(mask, "%x", &pending)
	return pending&(1<<(syscall.SIGSTOP-1)) != 0
}
