//go:build !linux

package wake

import "time"

// setSlack does nothing on this system.
func setSlack(time.Duration) {}
