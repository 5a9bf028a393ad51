// Package kafkatools tests the programs that come with Apache Kafka: its command-line tools and Kafka Connect. They are
// downloaded from Maven Central. A test skips if Java or Maven is missing, or if Maven Central is unreachable.
package kafkatools
