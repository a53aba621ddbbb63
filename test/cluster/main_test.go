package cluster

import (
	"testing"

	"virtlvm/test/cluster/suite"
)

func TestMain(m *testing.M) { suite.Main(m) }
