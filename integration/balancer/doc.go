// Package balancer tests a broker behind HAProxy, which names each client with the PROXY protocol.
package balancer
