// Package random runs random schedules, sequences and faults on simulated hosts, and the mutants that they must notice.
package random

import (
	"context"
	"testing"

	"virtlvm/test/cluster/suite"
)

// ctx is the context of all calls that a test does not cancel.
var ctx = context.Background()

func TestMain(m *testing.M) { suite.Main(m) }
