package deps

import (
	"virtlvm/internal/command/shared/copies"
	"virtlvm/internal/disk/copyplan"
)

// Sizer computes sizes on this host.
func (d Deps) Sizer() copyplan.Sizer {
	return copyplan.Sizer{Engine: d.Engine, Virt: d.Virt, Images: d.Images, Files: d.Files, Resolver: d.Resolver}
}

// Sources opens images on this host.
func (d Deps) Sources() copies.Sources {
	return copies.Sources{Engine: d.Engine, Sizer: d.Sizer(), Files: d.Files, Resolver: d.Resolver, Host: d.Host}
}

// Destinations prepares volumes on this host.
func (d Deps) Destinations() copies.Destinations {
	return copies.Destinations{
		Engine: d.Engine, Images: d.Images, Zeroer: d.Zeroer(), Sizer: d.Sizer(), Resolver: d.Resolver, Holds: d.Holds, ZeroFirst: d.ZeroFirst,
	}
}
