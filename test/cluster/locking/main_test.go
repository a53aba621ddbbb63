// Package locking tests the locks of guests on simulated hosts: starts, claims, the handoff, the gate, boots and shutdowns.
package locking

import (
	"context"
	"testing"

	"virtlvm/test/cluster/suite"
)

// ctx is the context of all calls that a test does not cancel.
var ctx = context.Background()

func TestMain(m *testing.M) { suite.Main(m) }
