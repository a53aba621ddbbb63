package api

// RouteClusterSettings describes the settings of the cluster.
const RouteClusterSettings = "/v1/cluster/settings" // GET -> ClusterSettings

// KindClusterSet changes settings of the cluster.
const KindClusterSet = "cluster.set" // ClusterSetArgs -> ClusterSettings

// ClusterSetArgs changes the settings that it names, and leaves the others alone.
type ClusterSetArgs struct {
	Set   map[string]string `json:"set,omitempty"`   // values by name, as for `virtlvm cluster set`
	Unset []string          `json:"unset,omitempty"` // names of settings
	// Hosts whose values from virtlvm.toml are removed. A host that runs stores them again.
	Forget []string `json:"forget,omitempty"`
}

// ClusterSettings has every setting of the cluster.
type ClusterSettings struct {
	Settings []ClusterSetting `json:"settings"`
	// Why the stored settings cannot be read. This host then zeroes what it deletes, prunes nothing, and otherwise applies the
	// values that it has last read.
	Unread string `json:"unread,omitempty"`
}

// ClusterSetting is one setting. Its values have the form that cluster.set takes.
type ClusterSetting struct {
	Name        string            `json:"name"`
	Description string            `json:"description"`
	Value       string            `json:"value"` // in effect
	Default     string            `json:"default"`
	Cluster     string            `json:"cluster,omitempty"` // from cluster.set
	Key         string            `json:"key,omitempty"`     // in virtlvm.toml
	Hosts       map[string]string `json:"hosts,omitempty"`   // from the virtlvm.toml of each host that sets the key
}
