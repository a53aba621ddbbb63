// Package hosts tests automatic restart, placement, drains, alarms and the commands for hosts and clusters, on simulated hosts.
package hosts

import (
	"context"
	"testing"

	"virtlvm/test/cluster/suite"
)

// ctx is the context of all calls that a test does not cancel.
var ctx = context.Background()

func TestMain(m *testing.M) { suite.Main(m) }
