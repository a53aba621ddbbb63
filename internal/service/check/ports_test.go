package check

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/ports"
)

func TestPortsAreReportedAtTheirDestination(t *testing.T) {
	hosts := []string{"a", "b", "c"}
	reports := []api.CheckReport{Silent("d", errors.New("down"))}
	for _, host := range hosts {
		reports = append(reports, api.CheckReport{Host: host, Results: []api.CheckResult{{ID: portsID}}})
	}
	addPorts(reports, ports.Result{
		Hosts:    hosts,
		Blocked:  []ports.Blocked{{From: "a", To: "b", Problem: "closed", Fix: "open it"}},
		Untested: map[string]error{"c": errors.New("too old")},
	})
	assert.Equal(t, api.CheckResult{ID: portsID, State: api.CheckPass, Detail: "open for b"}, reports[1].Results[0])
	assert.Equal(t, api.CheckResult{ID: portsID, State: api.CheckFail, Detail: "closed", Fix: "open it"}, reports[2].Results[0])
	assert.Equal(t, api.CheckResult{ID: portsID, State: api.CheckWarn, Detail: "cannot be determined: too old"}, reports[3].Results[0])
}
