package serve

import (
	"strconv"
	"strings"
)

// setDevRocketMQ gives broker i of balsa dev its ports for RocketMQ clients, if they are free. The first broker keeps
// the default ports, or those that the user has set. In the latter case it is the only gateway.
func setDevRocketMQ(static map[string]string, i int) {
	if i == 0 {
		return
	}
	_, chosen := static["balsa.rocketmq.listen"]
	_, advertised := static["balsa.rocketmq.advertise"]
	nameServer, gateway := "127.0.0.1:"+strconv.Itoa(9876+i), strconv.Itoa(10911+10*i)
	if chosen || advertised || !portIsFree(nameServer) || !portIsFree("127.0.0.1:"+gateway) {
		static["balsa.rocketmq.listen"] = ""
		return
	}
	name, _, _ := strings.Cut(static["listeners"], "://") // the default listener of the first broker has this name too
	static["balsa.rocketmq.listen"], static["balsa.rocketmq.gateway.port"] = name+"://"+nameServer, gateway
}
