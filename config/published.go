package config

import (
	"errors"
	"net"
	"strconv"
	"strings"
)

// Values of balsa.advertise.mode.
const (
	AdvertiseFixed     = "fixed"
	AdvertiseContainer = "container"
	AdvertisePod       = "pod"
)

// AdvertiseMode says whether the advertised address 127.0.0.1 depends on the client's connection.
func (b *Broker) AdvertiseMode() string { return b.v["balsa.advertise.mode"] }

// Published returns where a port of the container is published. The host is empty if the setting does not name one.
func (b *Broker) Published(port int32) (host string, hostPort int32) {
	for _, entry := range SplitList(b.v["balsa.published.ports"]) {
		if p, err := parsePublishedPort(entry); err == nil && p.port == port {
			return p.host, p.hostPort
		}
	}
	return "", port
}

type publishedPort struct {
	host           string
	hostPort, port int32
}

const publishedSyntax = "[host:]hostPort:containerPort"

func parsePublishedPort(entry string) (publishedPort, error) {
	const maxHostLength = 253
	last := strings.LastIndexByte(entry, ':')
	outside, inside := entry[:max(last, 0)], entry[last+1:]
	if !strings.Contains(outside, ":") {
		outside = ":" + outside
	}
	host, text, errSplit := net.SplitHostPort(outside)
	hostPort, errOutside := strconv.ParseUint(text, 10, 16)
	port, errInside := strconv.ParseUint(inside, 10, 16)
	if errors.Join(errSplit, errOutside, errInside) != nil || hostPort == 0 || port == 0 || len(host) > maxHostLength {
		return publishedPort{}, errors.New("must be " + publishedSyntax)
	}
	if isWildcardHost(host) { // as `docker port` prints it
		host = ""
	}
	return publishedPort{host, int32(hostPort), int32(port)}, nil
}

func publishedPorts() (func(string) error, string) {
	return func(v string) error { _, err := parsePublishedPort(v); return err }, publishedSyntax + ",..."
}
