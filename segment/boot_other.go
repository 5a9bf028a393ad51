//go:build !linux

package segment

// bootID is unknown on this system, so after an unclean stop the log assumes a reboot.
func bootID() string { return "" }
