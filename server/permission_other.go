//go:build !unix

package server

func permissionAdvice(_, _ string) string { return "" }
