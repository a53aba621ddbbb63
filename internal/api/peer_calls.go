package api

// basicCall declares a route that no release lacks, so that its handler can answer with KindNotFound.
func basicCall[Q, A any](path string, maxBody int64) PeerCall[Q, A] {
	return PeerCall[Q, A]{Path: path, MaxBody: maxBody, mayNotFind: true}
}

// CallFeature tells whether a host has the named feature. It is for a request that an earlier release would accept, and misread.
var CallFeature = PeerCall[string, bool]{Path: "/v1/peer/feature", MaxBody: MaxSmallRequest}

// The calls of the engine. The calling host is identified by its SSH key. Other calls are declared beside their messages.
var (
	CallHello   = basicCall[None, Hello]("/v1/peer/hello", MaxSmallRequest)
	CallGuest   = basicCall[GuestQuery, GuestAnswer]("/v1/peer/guest", MaxSmallRequest)
	CallWriters = basicCall[WritersQuery, WritersAnswer]("/v1/peer/writers", MaxSmallRequest)
	// CallNamed is CallWriters for the volumes that guest definitions name.
	CallNamed = basicCall[WritersQuery, WritersAnswer]("/v1/peer/named", MaxSmallRequest)
)

// The calls of a live migration.
var (
	CallLend    = basicCall[LendRequest, LendAnswer]("/v1/peer/lend", MaxSmallRequest)
	CallGrant   = basicCall[GrantQuery, GrantAnswer]("/v1/peer/grant", MaxSmallRequest)
	CallNotice  = basicCall[PeerNotice, None]("/v1/peer/notice", MaxSmallRequest)
	CallHandoff = basicCall[HandoffQuery, HandoffAnswer]("/v1/peer/handoff", MaxSmallRequest)
	// CallExtend asks the destination to extend a volume.
	CallExtend = PeerCall[ExtendRequest, ExtendAnswer]{Path: "/v1/peer/extend"}
)

// The calls of the lock manager. Release and retain affect only free volumes and unused ones that virtlvm activated.
var (
	CallLocks   = basicCall[LocksQuery, LocksAnswer]("/v1/peer/locks", MaxSmallRequest)
	CallRelease = basicCall[ReleaseRequest, ReleaseAnswer]("/v1/peer/release", MaxSmallRequest)
	CallRetain  = basicCall[RetainRequest, None]("/v1/peer/retain", MaxSmallRequest)
	// CallLockd returns the volume locks that a host's lvmlockd holds in a VG.
	CallLockd = PeerCall[LockdQuery, LockdAnswer]{Path: "/v1/peer/lockd"}
	// CallClaims returns a member's claims in a VG without lvmlockd.
	CallClaims = basicCall[ClaimsQuery, ClaimsAnswer]("/v1/peer/claims", MaxSmallRequest)
)

// The calls between the origin and the executor of a command. CallCommand runs it, CallCommandAsk only returns its
// status, and CallCommandAck says that the origin has the result.
var (
	CallCommand       = basicCall[PeerCommand, PeerReport]("/v1/peer/command", MaxCommandRequest)
	CallCommandPlan   = basicCall[PeerPlan, CommandPlan]("/v1/peer/command/plan", MaxCommandRequest)
	CallCommandAsk    = basicCall[PeerCommand, PeerReport]("/v1/peer/command/ask", MaxSmallRequest)
	CallCommandAck    = basicCall[PeerAck, None]("/v1/peer/command/ack", MaxSmallRequest)
	CallCommandNotice = basicCall[PeerCommandNotice, PeerCommandNoticeAnswer]("/v1/peer/command/notice", MaxSmallRequest)
)

// The calls behind RouteGuestDirectory and RouteReport. The zero GuestQuery selects all guests, as any does in release 0.6.0.
var (
	CallGuestDirectory = PeerCall[GuestQuery, []GuestEntry]{Path: "/v1/peer/guest-directory"}
	CallReport         = PeerCall[ReportRequest, ReportPart]{Path: "/v1/peer/report", MaxBody: 4 << 10}
)
