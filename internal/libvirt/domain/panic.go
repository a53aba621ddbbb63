package domain

// PanicAlias marks the panic device that virtlvm has added.
const PanicAlias = "ua-virtlvm-panic"

// Panic describes the devices through which a guest reports a crash of its operating system.
type Panic struct {
	Device  bool
	Managed bool // one has PanicAlias
	// BeforeDump is set if Windows reports through Hyper-V, which it does before it writes its crash dump.
	BeforeDump bool
}

func panicOf(dom *element) (p Panic) {
	for _, e := range dom.all("devices/panic") {
		p.Device = true
		p.Managed = p.Managed || e.get("alias@name") == PanicAlias
		p.BeforeDump = p.BeforeDump || e.get("@model") == "hyperv"
	}
	return p
}
