package kafka

import "github.com/balsa-broker/balsa/protocol"

// adminAPIs are the administrative APIs, each in a file of its own. Versions come from protocol.Versions.
var adminAPIs = []apiHandler{
	{key: protocol.CreateTopics, handle: handleCreateTopics},
	{key: protocol.DeleteTopics, handle: handleDeleteTopics},
	{key: protocol.CreatePartitions, handle: handleCreatePartitions},
	{key: protocol.DescribeACLs, handle: handleDescribeACLs},
	{key: protocol.CreateACLs, handle: handleCreateACLs, maxBytes: 8 << 20}, // fits the maximum number of ACLs
	{key: protocol.DeleteACLs, handle: handleDeleteACLs},
	{key: protocol.DescribeConfigs, handle: handleDescribeConfigs},
	{key: protocol.AlterConfigs, handle: handleAlterConfigs, maxBytes: 2 << 20},
	{key: protocol.IncrementalAlterConfigs, handle: handleIncrementalAlterConfigs, maxBytes: 2 << 20},
	{key: protocol.DescribeClientQuotas, handle: handleDescribeClientQuotas},
	{key: protocol.AlterClientQuotas, handle: handleAlterClientQuotas},
	{key: protocol.DescribeUserSCRAM, handle: handleDescribeUserScramCredentials},
	{key: protocol.AlterUserSCRAM, handle: handleAlterUserScramCredentials},
	{key: protocol.DescribeQuorum, handle: handleDescribeQuorum},
	{key: protocol.UnregisterBroker, handle: handleUnregisterBroker},
	{key: protocol.UpdateFeatures, handle: handleUpdateFeatures},
	{key: protocol.DescribeCluster, handle: withOperations(handleDescribeCluster)},
	{key: protocol.DescribeLogDirs, handle: handleDescribeLogDirs},
	{key: protocol.AlterReassignments, handle: handleAlterPartitionReassignments, maxBytes: 8 << 20},
	{key: protocol.ListReassignments, handle: handleListPartitionReassignments, maxBytes: 4 << 20},
	{key: protocol.ElectLeaders, handle: handleElectLeaders},
	{key: protocol.ListConfigResources, handle: handleListConfigResources},
}
