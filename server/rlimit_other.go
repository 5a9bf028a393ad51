//go:build !linux && !darwin

package server

// raiseFileLimit reports a high limit, because this system has none to raise.
func raiseFileLimit() (uint64, error) { return 1 << 24, nil }
