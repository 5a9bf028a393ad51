package harness

import (
	"net"
	"strconv"
	"strings"
)

// vipOffset is the distance between a gateway's port and the port below it that old Java clients use.
const vipOffset = 2

// addRocketMQPorts chooses the broker's addresses for RocketMQ clients.
func (n *Node) addRocketMQPorts() error {
	if !n.c.o.RocketMQ {
		return nil
	}
	host, _, err := net.SplitHostPort(n.KafkaAddr)
	if err != nil {
		return err
	}
	nameServer, gateway := 9876, 10911
	if n.c.o.Net == nil && n.c.o.Containers == nil {
		if nameServer, gateway, err = FreeRocketMQPorts(); err != nil {
			return err
		}
	}
	n.NameServerAddr = net.JoinHostPort(host, strconv.Itoa(nameServer))
	n.GatewayAddr = net.JoinHostPort(host, strconv.Itoa(gateway))
	if !n.c.o.GRPC {
		return nil
	}

	ports := []int{8081}
	if n.c.o.Net == nil && n.c.o.Containers == nil {
		if ports, err = FreePorts(1); err != nil {
			return err
		}
	}
	n.GRPCAddr = net.JoinHostPort(host, strconv.Itoa(ports[0]))
	return nil
}

// FreeRocketMQPorts returns two free ports, and also reserves the VIP port that belongs to the gateway's port.
func FreeRocketMQPorts() (other, gateway int, err error) {
	for {
		p, err := FreePorts(vipOffset + 1)
		if err != nil {
			return 0, 0, err
		}
		if p[vipOffset]-p[0] == vipOffset {
			return p[1], p[vipOffset], nil
		}
	}
}

// rocketMQSettings returns the settings for the broker's RocketMQ ports. In a secured cluster, these ports require TLS
// and signatures.
func (n *Node) rocketMQSettings() []string {
	if n.NameServerAddr == "" {
		return nil
	}
	listen := n.NameServerAddr
	if n.c.o.secured {
		listen = "SASL_SSL://" + listen
	}
	_, port, _ := net.SplitHostPort(n.GatewayAddr)
	settings := []string{"balsa.rocketmq.listen=" + listen, "balsa.rocketmq.gateway.port=" + port}
	if _, port, err := net.SplitHostPort(n.GRPCAddr); err == nil {
		settings = append(settings, "balsa.rocketmq.grpc.port="+port)
	}
	return settings
}

// NameServers returns the name server addresses of all brokers, in the format of NAMESRV_ADDR.
func (c *Cluster) NameServers() string {
	var all []string
	for _, n := range c.Nodes {
		all = append(all, n.NameServerAddr)
	}
	return strings.Join(all, ";")
}

// GRPCEndpoints returns the gRPC addresses of all brokers, in the format of RocketMQ 5's clients.
func (c *Cluster) GRPCEndpoints() string {
	var all []string
	for _, n := range c.Nodes {
		all = append(all, n.GRPCAddr)
	}
	return strings.Join(all, ";")
}
