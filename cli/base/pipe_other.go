//go:build !linux

package base

import "github.com/urfave/cli/v2"

// AwaitReader returns nil, because only Linux tells the writer of a pipe how much is unread.
func AwaitReader(*cli.Context) error { return nil }
