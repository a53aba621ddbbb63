package api

// Routes of `virtlvm check`.
const (
	RouteCheck     = "/v1/check"      // GET ?cluster=true -> []CheckReport, this host's first
	RouteRepair    = "/v1/repair"     // POST RepairRequest -> Command
	RoutePeerCheck = "/v1/peer/check" // GET -> CheckReport; for other hosts
)

// Check outcomes, as in virt-host-validate(1).
const (
	CheckPass = "PASS"
	CheckWarn = "WARN" // works with a stated limit or risk, or could not be determined
	CheckFail = "FAIL" // does not work, or is not safe
	CheckSkip = "SKIP" // not applicable, or a prerequisite failed
)

// CheckReport contains the check results of one host.
type CheckReport struct {
	Host    string        `json:"host"`
	HostID  int           `json:"host_id,omitempty"` // sanlock host ID from lvmlocal.conf; absent if unset or unknown
	Version string        `json:"version"`
	Alone   bool          `json:"alone,omitempty"` // virtlvmd was not running, so some checks were skipped
	Results []CheckResult `json:"results"`
}

// CheckResult is the outcome of one check.
type CheckResult struct {
	ID      string   `json:"id"`    // such as "lvm.host_id"; stable
	Group   string   `json:"group"` // "LVM", "sanlock", "libvirt", ...
	Title   string   `json:"title"` // what was checked
	State   string   `json:"state"` // one of "PASS", "WARN", "FAIL", "SKIP"
	Detail  string   `json:"detail,omitempty"`
	Fix     string   `json:"fix,omitempty"`     // recommended action
	Repairs []Repair `json:"repairs,omitempty"` // available automatic repairs
}

// Repair is a safe corrective command that a check offers.
type Repair struct {
	ID   string   `json:"id"` // such as "lvm.autoactivation:vg_san"
	Argv []string `json:"argv"`
}

// RepairRequest selects a repair. The daemon repeats the check first and returns not_found if the repair is no
// longer needed.
type RepairRequest struct {
	ID string `json:"id"`
}
