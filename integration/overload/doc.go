// Package overload tests that brokers with little memory survive clients that offer more than their disks accept.
package overload
