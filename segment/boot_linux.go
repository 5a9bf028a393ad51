package segment

import (
	"os"
	"strings"
	"sync"
)

// bootID identifies the current boot of the machine. If it is empty, the log always assumes a reboot.
var bootID = sync.OnceValue(func() string {
	b, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(b))
})
