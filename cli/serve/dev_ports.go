package serve

import (
	"math"
	"net"
	"strconv"
	"strings"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/config"
)

// devPortSteps maps each setting that contains ports to the distance between the ports of consecutive brokers.
var devPortSteps = map[string]int{
	"listeners": 1, "advertised.listeners": 1, "balsa.http.listen": 1, "balsa.schema.listen": 1,
	"balsa.cluster.listen": 2, "balsa.cluster.advertise": 2, "balsa.gossip.listen": 2, "balsa.gossip.advertise": 2,
	"balsa.amqp.listen":     0, // Only the first broker has an AMQP port.
	"balsa.rocketmq.listen": 1, "balsa.rocketmq.gateway.port": 10, config.RocketMQGRPC: 1,
}

// addresses returns a broker's values for the settings in devPortSteps.
func (p *devPlan) addresses(id int) (map[string]string, error) {
	out := map[string]string{}
	for setting, step := range devPortSteps {
		value, given := p.given[setting]
		distance := step * (id - 1)
		if !given {
			value = p.defaultAddress(setting)
			distance += p.offset
		}
		shifted, err := shiftPorts(setting, value, distance)
		if err != nil {
			return nil, err
		}
		if given || shifted != "" {
			out[setting] = shifted
		}
	}
	return out, nil
}

func (p *devPlan) defaultAddress(setting string) string {
	switch {
	case p.secured != "" && setting == "listeners":
		return SecureListener + "://" + base.DefaultBrokers
	case p.secured != "" && setting == "balsa.amqp.listen":
		return SecureListener + "://" + secureAMQP
	}
	return defaultValues()[setting]
}

// adjustAMQP keeps the AMQP port only on the first broker, and makes the default port optional.
func (p *devPlan) adjustAMQP(addresses map[string]string, id int) {
	const listen = "balsa.amqp.listen"
	switch {
	case id > 1:
		addresses[listen] = ""
	case p.isGiven(listen) || p.offset != 0:
	case p.secured == "":
		delete(addresses, listen) // The broker warns if the default port is taken.
	case !portIsFree(secureAMQP):
		addresses[listen] = ""
	}
}

// adjustRocketMQ makes the default RocketMQ ports optional. If the user has set an address, the first broker is the
// only gateway.
func (p *devPlan) adjustRocketMQ(addresses map[string]string, id int) {
	const listen, gateway = "balsa.rocketmq.listen", "balsa.rocketmq.gateway.port"
	chosen := p.isGiven(listen) || p.isGiven("balsa.rocketmq.advertise")
	switch {
	case chosen && id > 1:
		addresses[listen] = ""
	case chosen || p.isGiven(gateway) || p.offset != 0:
	case id == 1: // The broker warns if a default port is taken.
		delete(addresses, listen)
		delete(addresses, gateway)
	case !portIsFree(addresses[listen]) || !portIsFree("127.0.0.1:"+addresses[gateway]):
		addresses[listen] = ""
	}
}

// adjustGRPC makes the default gRPC port optional. It must follow adjustRocketMQ.
func (p *devPlan) adjustGRPC(addresses map[string]string, id int) {
	port := addresses[config.RocketMQGRPC]
	switch {
	case p.isGiven(config.RocketMQGRPC):
	case p.isGiven("balsa.rocketmq.listen") || (id == 1 && p.offset == 0): // The broker's own default applies.
		delete(addresses, config.RocketMQGRPC)
	case p.isGiven("balsa.schema.listen") || !portIsFree("127.0.0.1:"+port):
		addresses[config.RocketMQGRPC] = ""
	}
}

// allowZeroMQ allows ZeroMQ endpoints on the loopback interface, and gives each broker its own ports.
func allowZeroMQ(static map[string]string, id int) {
	const step = 100
	for setting, value := range map[string]string{
		config.ZeroMQListen: "127.0.0.1:1024-65535", config.ZeroMQHosts: "localhost,127.0.0.0/8,::1",
		config.ZeroMQOffset: "0",
	} {
		if _, given := static[setting]; !given {
			static[setting] = value
		}
	}
	if offset, err := strconv.Atoi(strings.TrimSpace(static[config.ZeroMQOffset])); err == nil {
		static[config.ZeroMQOffset] = strconv.Itoa(offset + step*(id-1))
	}
}

// shiftPorts adds a distance to each port in a list of [NAME://][HOST:]PORT.
func shiftPorts(setting, list string, distance int) (string, error) {
	optional := strings.HasPrefix(setting, "balsa.amqp.") || strings.HasPrefix(setting, "balsa.rocketmq.")
	entries := config.SplitList(list)
	for i, entry := range entries {
		at := strings.LastIndexByte(entry, ':') + 1
		port, err := strconv.ParseUint(entry[at:], 10, 16)
		shifted := int(port) + distance
		switch {
		case err == nil && port == 0 && optional:
			continue
		case err != nil || port == 0:
			return "", base.Usagef("%s=%s: balsa dev needs a fixed port", setting, entry)
		case shifted > math.MaxUint16:
			return "", base.Usagef("%s=%s: a broker would need port %d; choose a lower port or --port-offset",
				setting, entry, shifted)
		}
		entries[i] = entry[:at] + strconv.Itoa(shifted)
	}
	return strings.Join(entries, ","), nil
}

// portIsFree reports whether the address can be bound.
func portIsFree(address string) bool {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return false
	}
	_ = l.Close()
	return true
}
