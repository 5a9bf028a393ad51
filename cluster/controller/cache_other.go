//go:build !linux

package controller

// dropCache is needed only on Linux.
func dropCache(string) {}
