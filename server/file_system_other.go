//go:build !linux

package server

import "errors"

func fileSystemOf(string) (string, error) {
	return "", errors.New("the file system is identified only on Linux")
}
