package container

import (
	"strings"
	"testing"
)

func TestNewDataIsNotLostBesideAVolume(t *testing.T) {
	anonymous := volume + "=/docker/volumes/" + strings.Repeat("0a", 32) + "/_data "
	const lost, inVolume = "would be lost with the container", "log.dirs=" + volume
	const mounts, empty, inner = volume + " /data", "/data/lost+found/a ", volume + "/data"
	for name, s := range map[string]scenario{
		"empty mount":     {sources: anonymous, mounts: mounts, files: empty, refused: lost},
		"inside":          {sources: anonymous, mounts: volume + " " + inner, files: inner + "/.keep", refused: lost},
		"data of another": {sources: anonymous, mounts: mounts, files: "/data/balsa.meta", refused: lost},
		"scripts":         {sources: anonymous, mounts: mounts, files: "/data/init.sh", want: inVolume},
		"logs":            {sources: anonymous, mounts: volume + " /logs", files: "/logs/.keep", want: inVolume},
		"tmpfs":           {sources: anonymous, mounts: mounts + "=tmpfs", files: empty, want: inVolume},
		"named volume":    {sources: volume + "=/volumes/data/_data", mounts: mounts, files: empty, want: inVolume},
		"existing data":   {sources: anonymous, mounts: mounts, files: empty + oldData, want: inVolume},
		"chosen":          {sources: anonymous, mounts: mounts, files: empty, own: inVolume + "/"},
		"used":            {sources: anonymous, mounts: mounts, files: empty, own: "log.dirs=/data", quiet: true},
	} {
		t.Run(name, s.run)
	}
}
