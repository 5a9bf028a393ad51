// Package simulation runs clusters of three or five brokers in one process, in the simulated time of a testing/synctest
// bubble. Package server starts the brokers, so they have all services of the product, including Serf and Raft.
// Their in-memory disks can lose power, and their in-memory network can be cut, delayed and reset. A seed determines
// the faults. Producers and consumers run throughout, and their history is checked.
//
// docs/design/simulation.md describes how to run it, how each part is simulated, and which bugs it can find.
package simulation
