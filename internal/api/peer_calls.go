package api

// The calls of the engine. The calling host is identified by its SSH key. Other calls are declared beside their messages.
var (
	CallHello   = PeerCall[None, Hello]{Path: "/v1/peer/hello", MaxBody: MaxSmallRequest}
	CallGuest   = PeerCall[GuestQuery, GuestAnswer]{Path: "/v1/peer/guest", MaxBody: MaxSmallRequest}
	CallWriters = PeerCall[WritersQuery, WritersAnswer]{Path: "/v1/peer/writers", MaxBody: MaxSmallRequest}
	// CallNamed is CallWriters for the volumes that guest definitions name.
	CallNamed = PeerCall[WritersQuery, WritersAnswer]{Path: "/v1/peer/named", MaxBody: MaxSmallRequest}
)

// The calls of a live migration.
var (
	CallLend    = PeerCall[LendRequest, LendAnswer]{Path: "/v1/peer/lend", MaxBody: MaxSmallRequest}
	CallGrant   = PeerCall[GrantQuery, GrantAnswer]{Path: "/v1/peer/grant", MaxBody: MaxSmallRequest}
	CallNotice  = PeerCall[PeerNotice, None]{Path: "/v1/peer/notice", MaxBody: MaxSmallRequest}
	CallHandoff = PeerCall[HandoffQuery, HandoffAnswer]{Path: "/v1/peer/handoff", MaxBody: MaxSmallRequest}
	// CallExtend asks the destination to extend a volume.
	CallExtend = PeerCall[ExtendRequest, ExtendAnswer]{Path: "/v1/peer/extend", Feature: FeatureThin}
)

// The calls of the lock manager. Release and retain affect only free volumes and unused ones that virtlvm activated.
var (
	CallLocks   = PeerCall[LocksQuery, LocksAnswer]{Path: "/v1/peer/locks", MaxBody: MaxSmallRequest}
	CallRelease = PeerCall[ReleaseRequest, ReleaseAnswer]{Path: "/v1/peer/release", MaxBody: MaxSmallRequest}
	CallRetain  = PeerCall[RetainRequest, None]{Path: "/v1/peer/retain", MaxBody: MaxSmallRequest}
	// CallLockd returns the volume locks that a host's lvmlockd holds in a VG.
	CallLockd = PeerCall[LockdQuery, LockdAnswer]{Path: "/v1/peer/lockd", Feature: FeatureThin}
	// CallClaims returns a member's claims in a VG without lvmlockd.
	CallClaims = PeerCall[ClaimsQuery, ClaimsAnswer]{Path: "/v1/peer/claims", MaxBody: MaxSmallRequest}
)

// The calls between the origin and the executor of a command. CallCommand runs it, CallCommandAsk only returns its
// status, and CallCommandAck says that the origin has the result.
var (
	CallCommand       = PeerCall[PeerCommand, PeerReport]{Path: "/v1/peer/command", MaxBody: MaxCommandRequest}
	CallCommandPlan   = PeerCall[PeerPlan, CommandPlan]{Path: "/v1/peer/command/plan", MaxBody: MaxCommandRequest}
	CallCommandAsk    = PeerCall[PeerCommand, PeerReport]{Path: "/v1/peer/command/ask", MaxBody: MaxSmallRequest}
	CallCommandAck    = PeerCall[PeerAck, None]{Path: "/v1/peer/command/ack", MaxBody: MaxSmallRequest}
	CallCommandNotice = PeerCall[PeerCommandNotice, PeerCommandNoticeAnswer]{
		Path: "/v1/peer/command/notice", MaxBody: MaxSmallRequest,
	}
)

// The calls behind RouteGuestDirectory and RouteReport.
var (
	CallGuestDirectory = PeerCall[None, []GuestEntry]{Path: "/v1/peer/guest-directory", Feature: FeatureRegistry}
	CallReport         = PeerCall[ReportRequest, ReportPart]{Path: "/v1/peer/report", Feature: FeatureWarnings, MaxBody: 4 << 10}
)
