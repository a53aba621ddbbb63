package check

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/settings"
)

func TestDifferingSettingsAreNamed(t *testing.T) {
	type hosts = map[string]string
	for name, tt := range map[string]struct {
		cluster string
		hosts   hosts
		change  func(*settings.Survey)
		want    string // "" for PASS
	}{
		"only the cluster":   {cluster: "on"},
		"all hosts":          {hosts: hosts{"kvm-a": "on", "kvm-b": "on"}},
		"as for the cluster": {cluster: "on", hosts: hosts{"kvm-a": "on"}},
		"the default":        {hosts: hosts{"kvm-a": "off"}},
		"one host":           {hosts: hosts{"kvm-a": "on"}, want: "volumes.zero_on_delete differs (kvm-a: on; kvm-b: not set), so it is on"},
		"two values":         {cluster: "on", hosts: hosts{"kvm-a": "on", "kvm-c": "off"}, want: "(kvm-c: off; kvm-a: on)"},
		"against cluster":    {cluster: "off", hosts: hosts{"kvm-a": "on"}, want: "(kvm-a: on; the cluster: off)"},
		"no record": {
			hosts: hosts{"kvm-a": "on"}, change: func(s *settings.Survey) { s.HasPlace = false }, want: "each host applies its own",
		},
		"older host":   {cluster: "on", change: func(s *settings.Survey) { s.Older = []string{"kvm-c"} }, want: "kvm-c, which has an older"},
		"nothing set":  {change: func(s *settings.Survey) { s.Older = []string{"kvm-c"} }},
		"not stored":   {change: func(s *settings.Survey) { s.Unstored = []string{"kvm-b"} }, want: "virtlvm.toml on kvm-b"},
		"not readable": {change: func(s *settings.Survey) { s.Unread = "damaged" }, want: "damaged; this host zeroes"},
	} {
		t.Run(name, func(t *testing.T) {
			survey := settings.Survey{Hosts: []string{"kvm-b", "kvm-a"}, HasPlace: true}
			survey.Settings = []api.ClusterSetting{{
				Name: "zero-on-delete", Key: "volumes.zero_on_delete", Value: "on", Default: "off", Cluster: tt.cluster, Hosts: tt.hosts,
			}}
			if tt.change != nil {
				tt.change(&survey)
			}
			result := checkSettings(&Facts{Settings: survey})
			assert.Equal(t, tt.want == "", result.State == api.CheckPass, result.Detail)
			assert.Contains(t, result.Detail, tt.want)
			if name == "one host" {
				assert.Contains(t, result.Fix, "run 'virtlvm cluster set --zero-on-delete on'")
			}
		})
	}
}
