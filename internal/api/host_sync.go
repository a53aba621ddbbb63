package api

// KindHostSync gives a host what the guests need of it.
const KindHostSync = "host.sync" // HostSyncArgs -> HostSyncResult

// HostSyncArgs gives a host the libvirt secrets, network filters and networks that it lacks.
type HostSyncArgs struct {
	Host string `json:"host"`
}

// HostSyncResult is the result of host.sync.
type HostSyncResult struct {
	Host    string   `json:"host"`
	Changes []string `json:"changes"` // human-readable, such as "defined network lan"
	Manual  []string `json:"manual"`  // what is left to the administrator; each is also a warning
}
