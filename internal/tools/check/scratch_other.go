//go:build !linux

package main

func memoryScratch() string { return "" }
