package api

import "encoding/json"

// A command that release 0.5.0 executes must not silently mean something else. That release refuses unknown arguments and types.
// A changed default needs a case in SpellOut or, if no arguments give that release the new meaning, in FormerMeaning.

// SpellOut returns the arguments of a request with a default that differs in release 0.5.0, in a form that this release and that
// one read alike. It returns nil if they rely on no such default.
func SpellOut(kind string, args json.RawMessage) json.RawMessage {
	if kind != KindGuestAttach && kind != KindGuestDetach {
		return nil
	}
	var scope struct{ Live, Config, Persistent bool }
	var fields map[string]json.RawMessage
	if json.Unmarshal(args, &scope) != nil || json.Unmarshal(args, &fields) != nil || fields == nil {
		return nil // the executor refuses them
	}
	if scope.Live || scope.Config || scope.Persistent {
		return nil
	}
	fields["persistent"] = json.RawMessage("true")
	explicit, _ := json.Marshal(fields)
	return explicit
}

// FormerMeaning returns the warning for a request that a host with release 0.5.0 runs differently, if it is one.
func FormerMeaning(host, kind string, args json.RawMessage) (_ Warning, differs bool) {
	var a struct {
		Name, Owner string
		ToHost      string `json:"to_host"`
		Offline     bool
	}
	if json.Unmarshal(args, &a) != nil {
		return Warning{}, false // the executor refuses them
	}

	migratesOne := (kind == KindGuestMigrate && !a.Offline) || (kind == KindGuestMove && a.ToHost != "")

	var difference string
	switch {
	case kind == KindGuestClone, kind == KindBackupRestore && a.Name != "":
		difference = "gives a copy all tags of its original, and may not register it; see " + Advise("virtlvm guest show %s", a.Name)
	case kind == KindGuestAddDisk, kind == KindVolumeCreate && a.Owner != "":
		difference = "does not encrypt a new disk, even if its guest has encrypted ones"
	case migratesOne, kind == KindHostDrain, kind == KindHostRestore, kind == KindClusterBalance:
		difference = "migrates running guests in clear text, unless migration.tls is set there"
	default:
		return Warning{}, false
	}
	return Warning{Code: WarnOutdated, Host: host, Message: host + " runs virtlvm " + OldestPeer + ", which " + difference}, true
}
