openapi: 3.0.3
info:
  title: virtlvm API
  version: "1.0"
  description: |
    The client API of virtlvmd: JSON over HTTP/1.1 on Unix sockets. `/run/virtlvm/virtlvm.sock` is open to
    root and the group `virtlvm`, and `/run/virtlvm/virtlvm-ro.sock` to every user. `x-access` states what an
    operation requires: `read` (either socket), `history` (either socket, as root or a member of the group),
    `write` (the first socket) or `root` (the first socket, as root). With `x-delegable`, a user who has a grant can
    also call it on the second socket, for the guests of that grant and without the parameter `host`.

    Unknown request fields and query parameters are errors. Clients must accept new response fields and
    enumeration values. The routes that only the libvirt hook and peer daemons use are internal.
externalDocs:
  description: Walkthrough, idempotency and limits
  url: api.md
servers:
  - url: http://localhost
    description: Connect to the Unix socket. The host name is ignored.
paths:
  /v1/version:
    get:
      operationId: getVersion
      tags: [host]
      summary: Show the daemon version
      x-access: read
      responses:
        "200":
          description: The version.
          content:
            application/json: {schema: {$ref: "#/components/schemas/Version"}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/openapi.yaml:
    get:
      operationId: getSpecification
      tags: [host]
      summary: Download this specification
      x-access: read
      responses:
        "200":
          description: The specification of the running daemon.
          content:
            application/yaml: {}
        default: {$ref: "#/components/responses/Failure"}
  /v1/status:
    get:
      operationId: getStatus
      tags: [host]
      summary: Show the status of this host
      x-access: read
      responses:
        "200":
          description: The status, including any problems.
          content:
            application/json: {schema: {$ref: "#/components/schemas/Status"}}
        default: {$ref: "#/components/responses/Failure"}
  /metrics:
    get:
      operationId: getMetrics
      tags: [host]
      summary: Read the metrics
      x-access: read
      responses:
        "200":
          description: Prometheus text format.
          content:
            text/plain: {schema: {type: string}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/check:
    get:
      operationId: check
      tags: [host]
      summary: Check the host configuration
      x-access: write
      parameters:
        - name: cluster
          in: query
          description: Check every host.
          schema: {type: boolean, default: false}
      responses:
        "200":
          description: One report per host, starting with this one.
          content:
            application/json: {schema: {type: array, items: {$ref: "#/components/schemas/CheckReport"}}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/repair:
    post:
      operationId: repair
      tags: [host]
      summary: Run a repair that a check offered
      x-access: write
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/RepairRequest"}}}
      responses:
        "200":
          description: The journal record of the finished operation.
          content:
            application/json: {schema: {$ref: "#/components/schemas/Command"}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/hosts:
    get:
      operationId: listHosts
      tags: [host]
      summary: List the hosts of the cluster
      x-access: read
      responses:
        "200":
          description: The hosts.
          content:
            application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Host"}}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/hosts/history:
    get:
      operationId: getHostHistory
      tags: [host]
      summary: Show the outages of a host, with their causes
      description: >-
        Any host answers from its copy of the log, also about a host that is down or has been removed.
        Error lines are untrusted text.
      x-access: history
      parameters:
        - name: host
          in: query
          description: Name of the host. Without it, the answer has the latest outages of all hosts, and nothing else.
          schema: {type: string}
      responses:
        "200":
          description: Its last ten outages and entries, and the time of its boot.
          content:
            application/json: {schema: {$ref: "#/components/schemas/HostHistory"}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/hosts/fenced:
    post:
      operationId: declareFenced
      tags: [host]
      summary: Set or clear a host's fenced status
      description: >-
        Applies to volume groups without lvmlockd. Declaring a running host fenced can corrupt its volumes.
      x-access: root
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/FencedRequest"}}}
      responses:
        "200":
          description: The journal record of the finished operation.
          content:
            application/json: {schema: {$ref: "#/components/schemas/Command"}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/report:
    post:
      operationId: getReportPart
      tags: [host]
      summary: Get a file of any host for a bug report
      x-access: root
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/ReportRequest"}}}
      responses:
        "200":
          description: The file, or the list of files.
          content:
            application/json: {schema: {$ref: "#/components/schemas/ReportPart"}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/vgs/recovery:
    post:
      operationId: planVGRecovery
      tags: [volume]
      summary: Find out how to repair a volume group whose metadata was overwritten
      x-access: root
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/VGRecoveryRequest"}}}
      responses:
        "200":
          description: The copies and the damage, with the steps of the repair or what prevents them. The shared storage is unchanged.
          content:
            application/json: {schema: {$ref: "#/components/schemas/VGRecovery"}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/peers:
    get:
      operationId: listPeers
      tags: [host]
      summary: List the peers and their addresses
      x-access: read
      responses:
        "200":
          description: The peer configuration.
          content:
            application/json: {schema: {$ref: "#/components/schemas/Peers"}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/volumes:
    get:
      operationId: listVolumes
      tags: [volume]
      summary: List volumes
      x-access: read
      parameters:
        - $ref: "#/components/parameters/VGFilter"
        - name: purposes
          in: query
          description: Also ask all hosts for the purpose, guest and target of each volume.
          schema: {type: boolean}
        - name: brief
          in: query
          description: >-
            Read no lease, device or image. `actual` and `known` are then `unknown`, `open` is false, and `holders`, `used` and
            `reclaimable` are empty.
          schema: {type: boolean}
        - name: guest_uuid
          in: query
          description: Only the volumes whose tags name this guest, such as its own disks, layers and leftovers. Implies `brief`.
          schema: {type: string}
      responses:
        "200":
          description: The volumes.
          content:
            application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Volume"}}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/volumes/show:
    get:
      operationId: getVolume
      tags: [volume]
      summary: Show a volume with its image format and dependents
      x-access: read
      parameters:
        - $ref: "#/components/parameters/VolumeName"
      responses:
        "200":
          description: The volume.
          content:
            application/json: {schema: {$ref: "#/components/schemas/Volume"}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/processes/hold:
    post:
      operationId: holdForProcess
      tags: [volume]
      summary: Activate volumes until the calling process exits
      description: The calling process is the one that connected to the socket.
      x-access: write
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/ProcessHoldRequest"}}}
      responses:
        "200":
          description: The journal record of the finished operation.
          content:
            application/json: {schema: {$ref: "#/components/schemas/Command"}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/processes/release:
    post:
      operationId: releaseProcess
      tags: [volume]
      summary: Wait for the release of the volumes of a process that has exited
      description: The daemon also releases them without this request. A live process keeps its volumes.
      x-access: write
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/ProcessReleaseRequest"}}}
      responses:
        "200":
          description: The volumes that remain active.
          content:
            application/json: {schema: {$ref: "#/components/schemas/ProcessRelease"}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/volumes/activate:
    post:
      operationId: activateVolume
      tags: [volume]
      summary: Activate a volume on this host
      x-access: write
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/VolumeRequest"}}}
      responses:
        "200":
          description: The journal record of the finished operation.
          content:
            application/json: {schema: {$ref: "#/components/schemas/Command"}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/volumes/deactivate:
    post:
      operationId: deactivateVolume
      tags: [volume]
      summary: Deactivate a manually activated volume
      x-access: write
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/VolumeRequest"}}}
      responses:
        "200":
          description: The journal record of the finished operation.
          content:
            application/json: {schema: {$ref: "#/components/schemas/Command"}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/guests:
    get:
      operationId: listGuests
      tags: [guest]
      summary: List the guests that run or hold volumes on this host
      x-access: read
      parameters:
        - $ref: "#/components/parameters/GuestFilter"
      responses:
        "200":
          description: The guests.
          content:
            application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Guest"}}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/guests/directory:
    get:
      operationId: getGuestDirectory
      tags: [guest]
      summary: List the running and defined guests of all hosts
      x-access: read
      parameters:
        - $ref: "#/components/parameters/GuestFilter"
        - $ref: "#/components/parameters/TagFilter"
      responses:
        "200":
          description: The guests.
          content:
            application/json: {schema: {$ref: "#/components/schemas/GuestDirectory"}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/cluster/guests:
    get:
      operationId: listClusterGuests
      tags: [guest]
      summary: List each guest of the cluster once, with its host, registration and restart status
      x-access: read
      parameters:
        - $ref: "#/components/parameters/GuestFilter"
        - $ref: "#/components/parameters/TagFilter"
      responses:
        "200":
          description: The guests.
          content:
            application/json: {schema: {$ref: "#/components/schemas/ClusterGuests"}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/cluster/guests/show:
    get:
      operationId: getClusterGuest
      tags: [guest]
      summary: Show one guest of the cluster, with its host, registration and restart status
      description: >-
        Fails with `not_found` if no host has the guest, with `unknown` if a host that does not answer may have it, and with
        `bad_request` if different guests have the name.
      x-access: read
      parameters:
        - name: guest
          in: query
          required: true
          description: Name or UUID of the guest.
          schema: {type: string}
      responses:
        "200":
          description: The guest.
          content:
            application/json: {schema: {$ref: "#/components/schemas/ClusterGuest"}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/guests/addresses:
    get:
      operationId: listGuestAddresses
      tags: [guest]
      summary: List the IP addresses of a guest
      description: >-
        Asks the host on which the guest runs. The addresses come from the guest agent, or else from libvirt's DHCP
        leases or the host's ARP table.
      x-access: read
      parameters:
        - name: guest
          in: query
          required: true
          description: Name of the guest.
          schema: {type: string}
      responses:
        "200":
          description: The addresses; none if the guest is shut off.
          content:
            application/json: {schema: {type: array, items: {$ref: "#/components/schemas/GuestAddress"}}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/guests/settings:
    get:
      operationId: getGuestSettings
      tags: [guest]
      summary: Show the settings of a guest, and those that await a reboot
      x-access: read
      parameters:
        - name: guest
          in: query
          required: true
          description: Name of the guest.
          schema: {type: string}
      responses:
        "200":
          description: The current definition.
          content:
            application/json: {schema: {$ref: "#/components/schemas/GuestSettings"}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/guests/console:
    post:
      operationId: openGuestConsole
      tags: [guest]
      summary: Connect to the serial console or the display of a guest on any host
      description: >-
        Send the headers `Connection: Upgrade` and `Upgrade: virtlvm-console`. The connection then carries serial data or
        RFB in both directions. It closes when the guest migrates or stops; repeat the request to follow the guest.
      x-access: write
      x-delegable: true
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/ConsoleRequest"}}}
      responses:
        "101":
          description: The console is open.
        default: {$ref: "#/components/responses/Failure"}
  /v1/alarms:
    get:
      operationId: listAlarms
      tags: [host]
      summary: List what needs attention on all hosts
      x-access: read
      responses:
        "200":
          description: The alarms, critical ones first.
          content:
            application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Alarm"}}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/alarms/silences:
    get:
      operationId: listSilences
      tags: [host]
      summary: List the silences that have not expired
      x-access: read
      responses:
        "200":
          description: The silences, by key.
          content:
            application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Silence"}}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/alarms/silence:
    post:
      operationId: silenceAlarm
      tags: [host]
      summary: Silence an alarm for a time
      x-access: write
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/SilenceRequest"}}}
      responses:
        "200":
          description: The hosts that have stored the change.
          content:
            application/json: {schema: {$ref: "#/components/schemas/Replication"}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/alarms/unsilence:
    post:
      operationId: unsilenceAlarm
      tags: [host]
      summary: End a silence
      x-access: write
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/UnsilenceRequest"}}}
      responses:
        "200":
          description: The hosts that have stored the change.
          content:
            application/json: {schema: {$ref: "#/components/schemas/Replication"}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/backup/remotes:
    get:
      operationId: listBackupRemotes
      tags: [host]
      summary: List the remotes in the rclone configuration, without their secrets
      x-access: write
      responses:
        "200":
          description: The remotes, by name.
          content:
            application/json: {schema: {type: array, items: {$ref: "#/components/schemas/BackupRemote"}}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/backup/remotes/set:
    post:
      operationId: setBackupRemotes
      tags: [host]
      summary: Replace or delete the rclone configuration on all hosts
      x-access: root
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/BackupRemotesRequest"}}}
      responses:
        "200":
          description: The hosts that have stored the change.
          content:
            application/json: {schema: {$ref: "#/components/schemas/Replication"}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/notify:
    get:
      operationId: listNotifyTargets
      tags: [host]
      summary: List the notification targets, without their secrets
      x-access: write
      responses:
        "200":
          description: The targets, by name.
          content:
            application/json: {schema: {type: array, items: {$ref: "#/components/schemas/NotifyTarget"}}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/notify/set:
    post:
      operationId: setNotifyTarget
      tags: [host]
      summary: Create or replace a notification target
      x-access: root
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/NotifySetRequest"}}}
      responses:
        "200":
          description: The hosts that have stored the change.
          content:
            application/json: {schema: {$ref: "#/components/schemas/Replication"}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/notify/delete:
    post:
      operationId: deleteNotifyTarget
      tags: [host]
      summary: Delete a notification target
      x-access: root
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/NotifyNameRequest"}}}
      responses:
        "200":
          description: The hosts that have stored the change.
          content:
            application/json: {schema: {$ref: "#/components/schemas/Replication"}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/notify/test:
    post:
      operationId: testNotifyTarget
      tags: [host]
      summary: Send a test message from every host
      x-access: root
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/NotifyNameRequest"}}}
      responses:
        "200":
          description: One outcome per host, starting with this one.
          content:
            application/json: {schema: {type: array, items: {$ref: "#/components/schemas/NotifyTest"}}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/check/alarms:
    get:
      operationId: listCheckAlarms
      tags: [host]
      summary: Check all hosts and list the failures and warnings
      x-access: write
      responses:
        "200":
          description: The alarms, critical ones first.
          content:
            application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Alarm"}}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/cluster/resources:
    get:
      operationId: listGuestResources
      tags: [guest]
      summary: List the CPUs, memory, addresses and drives of guests
      x-access: read
      parameters:
        - name: guest
          in: query
          description: Name of a guest; all guests by default.
          schema: {type: string}
        - $ref: "#/components/parameters/TagFilter"
      responses:
        "200":
          description: The guests of the hosts that answered, by name.
          content:
            application/json: {schema: {type: array, items: {$ref: "#/components/schemas/GuestResources"}}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/cluster/disk:
    get:
      operationId: getGuestDisk
      tags: [guest]
      summary: Show the current volume of a guest's disk
      description: It fails unless the guest's current definition is known.
      x-access: read
      parameters:
        - name: guest
          in: query
          required: true
          description: Name of the guest.
          schema: {type: string}
        - name: target
          in: query
          required: true
          description: Target of the disk, such as `vda`.
          schema: {type: string}
      responses:
        "200":
          description: The drive.
          content:
            application/json: {schema: {$ref: "#/components/schemas/GuestDrive"}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/space:
    get:
      operationId: listSpace
      tags: [volume]
      summary: Show what each managed VG holds, and what can be freed
      x-access: read
      responses:
        "200":
          description: The VGs, by name.
          content:
            application/json: {schema: {type: array, items: {$ref: "#/components/schemas/VGSpace"}}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/cluster/capacity:
    get:
      operationId: listCapacity
      tags: [host]
      summary: List the memory of the hosts and simulate the failure of each
      x-access: read
      responses:
        "200":
          description: The live hosts, by name.
          content:
            application/json: {schema: {type: array, items: {$ref: "#/components/schemas/HostCapacity"}}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/cluster/load:
    get:
      operationId: listLoad
      tags: [host]
      summary: Sample the processor, disk and network counters of all hosts and running guests
      description: >-
        It runs no LVM program, and the daemons keep no history. It waits at most 4 seconds for a host, and only briefly for one
        that did not answer the last time. A guest that hangs has a problem instead of counters.
      x-access: read
      responses:
        "200":
          description: The live hosts, by name.
          content:
            application/json: {schema: {type: array, items: {$ref: "#/components/schemas/HostLoad"}}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/cluster/networks:
    get:
      operationId: listNetworks
      tags: [host]
      summary: List the networks that a new guest can use
      x-access: read
      responses:
        "200":
          description: The libvirt networks, and then the bridges, that all hosts have.
          content:
            application/json: {schema: {type: array, items: {type: string}}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/cluster/commands:
    get:
      operationId: listClusterCommands
      tags: [command]
      summary: List the commands of all live hosts
      description: >-
        A command that both its origin and its executor would list appears only for the executor.
      x-access: history
      parameters:
        - name: limit
          in: query
          description: Number of newest commands per host. Older unfinished ones are added.
          schema: {type: integer, minimum: 0, maximum: 500, default: 100}
        - name: submitted
          in: query
          description: Omit the steps and queries that hooks and commands cause.
          schema: {type: boolean, default: false}
      responses:
        "200":
          description: One entry per host.
          content:
            application/json: {schema: {type: array, items: {$ref: "#/components/schemas/HostCommands"}}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/audit:
    get:
      operationId: listAuditEntries
      tags: [command]
      summary: List what people have done on all hosts
      x-access: history
      x-delegable: true
      parameters:
        - name: guest
          in: query
          description: Name of a guest at the time of the entry.
          schema: {type: string}
        - name: user
          in: query
          description: Name of a user.
          schema: {type: string}
        - name: since
          in: query
          description: Omit earlier entries.
          schema: {type: string, format: date-time}
        - name: until
          in: query
          description: Omit later entries.
          schema: {type: string, format: date-time}
        - name: limit
          in: query
          description: Number of newest entries.
          schema: {type: integer, minimum: 0, maximum: 10000, default: 100}
      responses:
        "200":
          description: The entries, and the hosts whose latest ones may be missing.
          content:
            application/json: {schema: {$ref: "#/components/schemas/AuditLog"}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/log:
    get:
      operationId: listLogEntries
      tags: [command]
      summary: List what has happened and what people have done, on all hosts
      description: >-
        To follow the log, pass the cursor of each answer as "after" to the same host. An entry comes again, with the same ID,
        when it changes.
      x-access: history
      x-delegable: true
      parameters:
        - name: guest
          in: query
          description: UUID or name of a guest. A name also selects the entries of that guest under its earlier names.
          schema: {type: string}
        - name: "on"
          in: query
          description: Name of a host that has recorded the entry, or that it concerns.
          schema: {type: string}
        - name: user
          in: query
          description: Name of a user.
          schema: {type: string}
        - name: text
          in: query
          description: Words that an entry must all contain, in any case.
          schema: {type: string, maxLength: 1000}
        - name: since
          in: query
          description: Omit earlier entries.
          schema: {type: string, format: date-time}
        - name: until
          in: query
          description: Omit later entries.
          schema: {type: string, format: date-time}
        - name: after
          in: query
          description: Cursor of an earlier answer. Selects the first entries that have arrived or changed since.
          schema: {type: integer, format: int64, minimum: 0}
        - name: limit
          in: query
          description: Number of entries.
          schema: {type: integer, minimum: 0, maximum: 10000, default: 100}
      responses:
        "200":
          description: The entries, and the parts that may be missing.
          content:
            application/json: {schema: {$ref: "#/components/schemas/Log"}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/backups:
    get:
      operationId: listBackups
      tags: [guest]
      summary: List the backups in all known directories
      description: >-
        Reads the directories of the policies, and on each host the last ten directories of its manual backups.
        Users other than root can read only the directories in which they may create backups.
      x-access: write
      parameters:
        - name: uuid
          in: query
          description: List all backups of this guest, instead of the latest of each guest.
          schema: {type: string}
        - name: dir
          in: query
          description: Absolute path of a further directory on this host.
          schema: {type: string}
      responses:
        "200":
          description: One entry per directory and host.
          content:
            application/json: {schema: {type: array, items: {$ref: "#/components/schemas/BackupDirectory"}}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/backup/files/open:
    post:
      operationId: openBackupFiles
      tags: [guest]
      summary: Open a backup to read its files
      description: >-
        Needs libguestfs on this host, which keeps at most four sessions. A session answers one request at a time, and delays the
        prunes of its guest. It ends after two idle minutes, when a client abandons a request, at any damage, and with the daemon.
      x-access: root
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/FilesOpenRequest"}}}
      responses:
        "200":
          description: The session, with the file systems.
          content:
            application/json: {schema: {$ref: "#/components/schemas/FilesSession"}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/backup/files/list:
    post:
      operationId: listBackupFiles
      tags: [guest]
      summary: List a directory of an open backup
      x-access: root
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/FilesListRequest"}}}
      responses:
        "200":
          description: The entries.
          content:
            application/json: {schema: {$ref: "#/components/schemas/FileListing"}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/backup/files/extract:
    post:
      operationId: extractBackupFiles
      tags: [guest]
      summary: Download files of an open backup
      description: >-
        A failure after the first byte breaks the connection before the last chunk, and ends the session. Discard what has arrived;
        checkBackupFiles returns the reason.
      x-access: root
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/FilesExtractRequest"}}}
      responses:
        "200":
          description: A tar archive in the POSIX format, or the content of the file.
          content:
            application/octet-stream: {schema: {type: string, format: binary}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/backup/files/check:
    post:
      operationId: checkBackupFiles
      tags: [guest]
      summary: Keep a backup open, or find out why its session has ended
      x-access: root
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/FilesSessionRequest"}}}
      responses:
        "200":
          description: The session continues, so none of its downloads has broken off.
          content:
            application/json: {schema: {$ref: "#/components/schemas/FilesSession"}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/backup/files/close:
    post:
      operationId: closeBackupFiles
      tags: [guest]
      summary: Close a backup
      x-access: root
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/FilesSessionRequest"}}}
      responses:
        "200":
          description: The session that has ended.
          content:
            application/json: {schema: {$ref: "#/components/schemas/FilesSession"}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/backup/policies:
    get:
      operationId: listBackupPolicies
      tags: [guest]
      summary: List the backup policies
      x-access: read
      responses:
        "200":
          description: The policies, by name.
          content:
            application/json: {schema: {type: array, items: {$ref: "#/components/schemas/BackupPolicy"}}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/backup/space:
    get:
      operationId: listBackupSpace
      tags: [guest]
      summary: Show the space in the directories of the backup policies
      x-access: read
      responses:
        "200":
          description: One entry for each directory. Its figures are at most a minute old, unless it has a problem.
          content:
            application/json: {schema: {type: array, items: {$ref: "#/components/schemas/BackupSpace"}}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/backup/status:
    get:
      operationId: listBackupStatus
      tags: [guest]
      summary: List the state of the backups of all guests
      x-access: read
      parameters:
        - $ref: "#/components/parameters/GuestFilter"
        - name: proof
          in: query
          description: Add the `proof` of each guest. The hosts then read their backup directories, so do not poll this.
          schema: {type: boolean, default: false}
        - name: require
          in: query
          description: >-
            Terms as for `virtlvm backup status --require`, such as `age=26h,encrypted`. This implies `proof`, whose `unmet` has the result.
            The list lacks the unregistered guests without a policy of a host that does not answer.
          schema: {type: string}
      responses:
        "200":
          description: One entry for each guest and policy, and one for each guest without a policy.
          content:
            application/json: {schema: {type: array, items: {$ref: "#/components/schemas/BackupStatus"}}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/access:
    get:
      operationId: getAccess
      tags: [host]
      summary: Show what the caller may do
      x-access: read
      responses:
        "200":
          description: The level of the caller, and the grants and guests of a delegate.
          content:
            application/json: {schema: {$ref: "#/components/schemas/Access"}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/access/grants:
    get:
      operationId: listGrants
      tags: [host]
      summary: List the grants
      x-access: read
      responses:
        "200":
          description: For root and the group all grants, and for other users those of their own groups. Sorted by group and tag.
          content:
            application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Grant"}}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/cluster/settings:
    get:
      operationId: getClusterSettings
      tags: [host]
      summary: Show the settings of the cluster
      x-access: read
      responses:
        "200":
          description: Each setting with the value in effect, and the values that the cluster and the hosts set.
          content:
            application/json: {schema: {$ref: "#/components/schemas/ClusterSettings"}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/ha:
    get:
      operationId: getHA
      tags: [host]
      summary: Show how the hosts meet a lost network and their shutdown
      x-access: read
      responses:
        "200":
          description: The setting of the cluster, and the live hosts.
          content:
            application/json: {schema: {$ref: "#/components/schemas/HAStatus"}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/selftest:
    get:
      operationId: getSelftest
      tags: [host]
      summary: Show the last or current self-test of this host
      x-access: read
      responses:
        "200":
          description: The steps that have ended. The error is not_found if no self-test has run.
          content:
            application/json: {schema: {$ref: "#/components/schemas/SelftestResult"}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/vgs:
    get:
      operationId: listVolumeGroups
      tags: [volume]
      summary: List the volume groups with their LUNs, as every host sees them
      x-access: read
      responses:
        "200":
          description: The managed volume groups.
          content:
            application/json: {schema: {type: array, items: {$ref: "#/components/schemas/VolumeGroup"}}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/snapshots:
    get:
      operationId: listSnapshots
      tags: [guest]
      summary: List the snapshots of a guest, or of all guests
      x-access: read
      parameters:
        - name: guest
          in: query
          description: Name or UUID; all guests by default.
          schema: {type: string}
      responses:
        "200":
          description: The snapshots, oldest first.
          content:
            application/json: {schema: {type: array, items: {$ref: "#/components/schemas/GuestSnapshot"}}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/handoff:
    get:
      operationId: getHandoff
      tags: [guest]
      summary: Show a guest's recent live migrations
      x-access: history
      parameters:
        - name: guest
          in: query
          required: true
          description: Name or UUID.
          schema: {type: string}
      responses:
        "200":
          description: The migration records.
          content:
            application/json: {schema: {$ref: "#/components/schemas/GuestHandoff"}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/hooks:
    get:
      operationId: listHookCalls
      tags: [guest]
      summary: List libvirt hook calls
      x-access: history
      parameters:
        - $ref: "#/components/parameters/Limit"
        - name: guest
          in: query
          description: Only calls for the guest with this name.
          schema: {type: string}
      responses:
        "200":
          description: The calls, newest first.
          content:
            application/json: {schema: {type: array, items: {$ref: "#/components/schemas/HookRecord"}}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/locks:
    get:
      operationId: listLocks
      tags: [lock]
      summary: List the holders of all volumes
      x-access: read
      parameters:
        - $ref: "#/components/parameters/VGFilter"
        - name: cluster
          in: query
          description: Also query every host for its active volumes.
          schema: {type: boolean, default: false}
      responses:
        "200":
          description: The locks.
          content:
            application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Lock"}}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/locks/show:
    get:
      operationId: getLock
      tags: [lock]
      summary: Show the holders of a volume
      x-access: read
      parameters:
        - $ref: "#/components/parameters/VolumeName"
      responses:
        "200":
          description: The lock.
          content:
            application/json: {schema: {$ref: "#/components/schemas/Lock"}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/locks/stale:
    get:
      operationId: listStaleHints
      tags: [lock]
      summary: List recorded holders that were out of date
      x-access: read
      parameters:
        - $ref: "#/components/parameters/VGFilter"
      responses:
        "200":
          description: The corrected records.
          content:
            application/json: {schema: {type: array, items: {$ref: "#/components/schemas/StaleHint"}}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/locks/where:
    get:
      operationId: getEndpoint
      tags: [lock]
      summary: Select the host for an operation on a volume
      x-access: read
      parameters:
        - $ref: "#/components/parameters/VolumeName"
        - name: op
          in: query
          description: The operation.
          schema: {type: string, enum: [read, write, resize, snapshot, delete], default: write}
        - name: on
          in: query
          description: Validate this host instead of selecting one.
          schema: {type: string}
      responses:
        "200":
          description: The host.
          content:
            application/json: {schema: {$ref: "#/components/schemas/Endpoint"}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/locks/transfer:
    post:
      operationId: transferLocks
      tags: [lock]
      summary: Transfer the locks of unused volumes to a host
      x-access: write
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/TransferRequest"}}}
      responses:
        "200":
          description: The result per volume. Check the `error` of each.
          content:
            application/json: {schema: {$ref: "#/components/schemas/TransferResult"}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/commands:
    get:
      operationId: listCommands
      tags: [command]
      summary: List the journal
      x-access: history
      x-delegable: true
      parameters:
        - $ref: "#/components/parameters/Limit"
        - name: before
          in: query
          description: Only records with a lower ID, for paging. 0 starts at the newest.
          schema: {type: integer, format: int64, minimum: 0}
        - name: state
          in: query
          description: Only records in these states. `open` matches every unfinished state.
          schema: {type: array, items: {type: string}}
        - name: since
          in: query
          description: Only records created at or after this time.
          schema: {type: string, format: date-time}
        - name: submitted
          in: query
          description: Only background commands, without steps and queries.
          schema: {type: boolean}
      responses:
        "200":
          description: The records, newest first.
          content:
            application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Command"}}}
        default: {$ref: "#/components/responses/Failure"}
    post:
      operationId: submitCommand
      tags: [command]
      summary: Submit a background command
      x-access: write
      x-delegable: true
      parameters:
        - name: Idempotency-Key
          in: header
          description: >-
            A unique printable ASCII value, such as a UUID. Repeating the request returns the existing command in
            its current state. A different request fails with `key_reused`. A key applies to one user on one host,
            survives restarts, and expires `journal.keep` (30 days by default) after the command ends.
          schema: {type: string, minLength: 1, maxLength: 255}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/CommandRequest"}}}
      responses:
        "202":
          description: The command is recorded and continues after the client disconnects.
          content:
            application/json: {schema: {$ref: "#/components/schemas/Command"}}
          headers:
            Location: {description: Path of the command., required: true, schema: {type: string}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/commands/plan:
    post:
      operationId: planCommand
      tags: [command]
      summary: Say what a command would do, without running it
      description: To run that plan or nothing, submit the request with the plan's `digest` as the argument `confirmed`.
      x-access: write
      x-delegable: true
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/CommandRequest"}}}
      responses:
        "200":
          description: What the command would do.
          content:
            application/json: {schema: {$ref: "#/components/schemas/CommandPlan"}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/commands/{id}:
    get:
      operationId: getCommand
      tags: [command]
      summary: Show a command or wait for it to end
      x-access: history
      x-delegable: true
      parameters:
        - $ref: "#/components/parameters/CommandID"
        - name: wait
          in: query
          description: Maximum number of seconds to wait for the command to end. Not with `host`.
          schema: {type: integer, minimum: 0, maximum: 300, default: 0}
        - name: fresh
          in: query
          description: Request the latest progress from a remote executor first.
          schema: {type: boolean, default: false}
        - $ref: "#/components/parameters/JournalHost"
      responses:
        "200":
          description: The command, whether or not it has ended.
          content:
            application/json: {schema: {$ref: "#/components/schemas/Command"}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/commands/{id}/cancel:
    post:
      operationId: cancelCommand
      tags: [command]
      summary: Cancel a command
      x-access: write
      x-delegable: true
      parameters:
        - $ref: "#/components/parameters/CommandID"
        - $ref: "#/components/parameters/JournalHost"
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/CancelRequest"}}}
      responses:
        "200":
          description: Cancellation was requested. Poll the command for its outcome.
          content:
            application/json: {schema: {$ref: "#/components/schemas/Command"}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/commands/{id}/resolve:
    post:
      operationId: resolveCommand
      tags: [command]
      summary: Set the result of an unresolved command
      x-access: write
      parameters:
        - $ref: "#/components/parameters/CommandID"
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/ResolveRequest"}}}
      responses:
        "200":
          description: The resolved command.
          content:
            application/json: {schema: {$ref: "#/components/schemas/Command"}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/events:
    get:
      operationId: listEvents
      tags: [command]
      summary: List or stream command events
      x-access: history
      x-delegable: true
      parameters:
        - name: after
          in: query
          description: >-
            Only events with a higher ID. By default a list has the newest events and a stream only future ones.
          schema: {type: integer, format: int64, minimum: 0}
        - name: limit
          in: query
          description: Maximum number of events. By default a list has 100 and a stream does not end.
          schema: {type: integer, minimum: 0, maximum: 10000}
        - name: follow
          in: query
          description: Stream server-sent events.
          schema: {type: boolean, default: false}
        - name: Last-Event-ID
          in: header
          description: Resumes a stream. Overrides `after`.
          schema: {type: integer, format: int64, minimum: 0}
      responses:
        "200":
          description: The events, oldest first. In a stream, `id` is the event ID and `data` is an Event.
          content:
            application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Event"}}}
            text/event-stream: {}
        default: {$ref: "#/components/responses/Failure"}
components:
  parameters:
    JournalHost:
      name: host
      in: query
      description: The host whose journal has the ID; this one by default.
      schema: {type: string}
    CommandID:
      name: id
      in: path
      required: true
      description: Command ID on this host.
      schema: {type: integer, format: int64, minimum: 1}
    Limit:
      name: limit
      in: query
      description: Maximum number of records.
      schema: {type: integer, minimum: 0, maximum: 10000, default: 100}
    GuestFilter:
      name: guest
      in: query
      description: Only the guests with this name or UUID. The hosts then read no other guest.
      schema: {type: string}
    TagFilter:
      name: tag
      in: query
      description: Only the guests with this tag. If it is repeated, a guest needs all of them.
      schema: {type: array, items: {type: string}}
    VGFilter:
      name: vg
      in: query
      description: Only this volume group.
      schema: {type: string}
    VolumeName:
      name: volume
      in: query
      required: true
      description: The volume, as `vg/lv`.
      schema: {type: string}
  responses:
    Failure:
      description: >-
        The status follows from `kind`: 400 bad_request; 403 forbidden; 404 not_found, out_of_scope; 409 held,
        in_use, plan_changed; 422 unsupported, key_reused; 429 busy; 500 internal; 502 unreachable; 503 locking, stuck,
        database; 504 unknown. Invalid HTTP (400) and oversized headers (431) are reported as plain text.
      content:
        application/json: {schema: {$ref: "#/components/schemas/Error"}}
  # Generated from internal/api by `UPDATE=1 go test ./test/openapi`. Do not edit below this line.
  schemas:
    Access:
      description: Access describes what the caller may do. Root and members may act on every guest, so they have no grants or guests here.
      type: object
      required: [level, grants, guests]
      properties:
        grants:
          type: array
          items: {$ref: '#/components/schemas/Grant'}
        guests:
          description: sorted by name
          type: array
          items: {$ref: '#/components/schemas/GuestAccess'}
        level:
          description: one of "root", "member", "delegate", "reader"
          type: string
          enum: [root, member, delegate, reader]
    AccessGrantArgs:
      description: AccessGrantArgs creates a grant, or replaces the one with the same group and tag.
      type: object
      required: [group, tag, role]
      additionalProperties: false
      properties:
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        group:
          description: name of a Unix group
          type: string
        max_snapshots:
          description: for the role operator; by default unchanged, or 3
          type: integer
          format: int64
        role:
          description: one of "console", "operator"
          type: string
          enum: [console, operator]
        tag:
          type: string
    AccessGrantRequest:
      description: Submits access.grant. The type of the result is Grant.
      x-result: Grant
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/AccessGrantArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [access.grant]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    AccessRevokeArgs:
      description: AccessRevokeArgs removes grants. It is refused as not found if there is none.
      type: object
      required: [group]
      additionalProperties: false
      properties:
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        group:
          type: string
        tag:
          description: by default all grants of the group
          type: string
    AccessRevokeRequest:
      description: Submits access.revoke. The type of the result is AccessRevokeResult.
      x-result: AccessRevokeResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/AccessRevokeArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [access.revoke]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    AccessRevokeResult:
      description: AccessRevokeResult is the result of access.revoke.
      type: object
      required: [revoked]
      properties:
        revoked:
          type: array
          items: {$ref: '#/components/schemas/Grant'}
    AddDiskArgs:
      description: AddDiskArgs creates a thin volume, and adds it to the definition of a guest and to the running guest.
      type: object
      required: [guest, size]
      additionalProperties: false
      properties:
        bus:
          description: as in AttachArgs
          type: string
        config:
          description: change only the definition
          type: boolean
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        guest:
          description: name
          type: string
        secret:
          description: encrypt the new qcow2 image with the libvirt secret that has this UUID
          type: string
        size:
          description: virtual size in bytes
          type: integer
          format: int64
        target:
          description: as in AttachArgs
          type: string
        unencrypted:
          description: do not encrypt it, although its guest has an encrypted disk
          type: boolean
        vg:
          description: by default that of the guest's first disk
          type: string
    Alarm:
      description: Alarm is a condition that needs attention.
      type: object
      required: [kind, severity, title]
      properties:
        causes:
          description: The affected objects, such as guests, by the stable name of each cause.
          type: object
          additionalProperties:
            type: array
            items: {type: string}
        detail:
          type: string
        former_keys:
          description: The keys under which release 0.2.0 reported the condition on each host. A silence of one of them applies too.
          type: array
          items: {type: string}
        guests:
          description: The number of affected guests, if a backup policy fails for more than one.
          type: integer
          format: int64
        hosts:
          description: the hosts that report it
          type: array
          items: {type: string}
        key:
          description: Identifies the condition for as long as it lasts, such as "host/host2".
          type: string
        kind:
          description: such as "break-glass", "pending", "problem", "host", "guest", "network" or "check"
          type: string
        remedies:
          description: Remedies are commands that the remedy or the detail advises. They can advise others too.
          type: array
          items: {$ref: '#/components/schemas/Remedy'}
        remedy:
          description: absent if the detail includes it
          type: string
        severity:
          description: one of "critical", "warning"
          type: string
          enum: [critical, warning]
        silenced_until:
          description: Present while the alarm is silenced. Only /v1/alarms sets it.
          type: string
          format: date-time
        since:
          description: When it was first found. Absent in a status for an alarm that its other fields imply.
          type: string
          format: date-time
        title:
          type: string
    AssignArgs:
      description: AssignArgs stores the owner of a disk in all its volumes. One of guest and independent is required.
      type: object
      required: [volume]
      additionalProperties: false
      properties:
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        guest:
          description: name of the owner
          type: string
        independent:
          description: the disk outlives every guest
          type: boolean
        label:
          description: by default unchanged, or none for a new owner
          type: string
        new_id:
          description: make this volume alone a new disk
          type: boolean
        volume:
          description: '"vg/lv"'
          type: string
    AssignResult:
      description: AssignResult is the result of volume.assign.
      type: object
      required: [volume, disk]
      properties:
        disk:
          $ref: '#/components/schemas/DiskIdentity'
        volume:
          description: '"vg/lv"'
          type: string
    AttachArgs:
      description: AttachArgs attaches a volume to a guest.
      type: object
      required: [guest, volume]
      additionalProperties: false
      properties:
        allow_in_use:
          description: AllowInUse attaches a volume although another guest has it as a disk. Only one of the two can then run at a time.
          type: boolean
        bus:
          description: One of "virtio", "scsi", "sata", "ide", "usb"; by default the one that suits the target and the guest's other disks.
          type: string
          enum: [virtio, scsi, sata, ide, usb]
        cdrom:
          description: 'CDROM inserts the volume into a CD drive: Target, or the first empty one. A Target that is a CD drive implies it.'
          type: boolean
        config:
          description: change the definition; alone, not the running guest
          type: boolean
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        format:
          description: one of "raw", "qcow2"; by default the recorded format
          type: string
          enum: [raw, qcow2]
        guest:
          description: name
          type: string
        live:
          description: change the running guest; alone, only until it stops
          type: boolean
        persistent:
          description: Persistent changes the definition, and also the guest if it is running. It is the default, unless the guest is transient.
          type: boolean
        read_only:
          type: boolean
        secret:
          description: UUID of the libvirt secret of a LUKS volume; by default the recorded one
          type: string
        target:
          description: target device, such as "vdb"; by default the first free one
          type: string
        volume:
          description: '"vg/lv"'
          type: string
    AuditEntry:
      description: AuditEntry is one request that changes something or opens a console, or a start, stop or migration through libvirt.
      type: object
      required: [time, host, command, result]
      properties:
        command:
          description: A command type such as "guest.delete", a request such as "alarm.silence", or "libvirt.start", "libvirt.stop" or "libvirt.migrate".
          type: string
        command_id:
          description: in the journal of that host
          type: integer
          format: int64
        detail:
          description: the outcome or the reason, abridged
          type: string
        guests:
          description: all that it concerns
          type: array
          items: {type: string}
        host:
          description: that received the request
          type: string
        object:
          type: string
        origin:
          description: 'Where a request of another machine came from: USER@HOST as its client states them, and the address of its SSH connection.'
          type: string
        plan:
          description: a dry run was refused, such as that before a confirmation
          type: boolean
        result:
          description: one of "running", "succeeded", "failed", "refused", "unknown"
          type: string
          enum: [running, succeeded, failed, refused, unknown]
        time:
          type: string
          format: date-time
        user:
          description: 'The name of the person: the login user or the user behind sudo, rather than root. Absent if it is unknown.'
          type: string
    AuditLog:
      description: AuditLog is the newest part of the audit logs of all hosts.
      type: object
      required: [entries]
      properties:
        entries:
          description: newest first
          type: array
          items: {$ref: '#/components/schemas/AuditEntry'}
        missed:
          description: the hosts whose entries may be incomplete
          type: array
          items: {$ref: '#/components/schemas/MissedHost'}
        more:
          description: older entries match too
          type: boolean
    Backup:
      description: Backup describes one backup of a guest.
      type: object
      required: [id, guest, size]
      properties:
        created:
          type: string
          format: date-time
        dir:
          description: the backup directory, in a listing of directories
          type: string
        disks:
          type: array
          items: {$ref: '#/components/schemas/BackupDisk'}
        excluded:
          description: Excluded lists the targets of the disks that were left out on request.
          type: array
          items: {type: string}
        expires:
          description: Expires is when its policy stops keeping it because of that. In a remote, it stays until its whole chain has expired.
          type: string
          format: date-time
        guest:
          description: its name at that time
          type: string
        guest_deleted:
          description: GuestDeleted is when its guest was deleted. It is absent for a guest that is only missing.
          type: string
          format: date-time
        host:
          type: string
        id:
          type: string
        omitted:
          description: Omitted lists all disks of the guest that it lacks, including those.
          type: array
          items: {$ref: '#/components/schemas/OmittedDisk'}
        operator_policy:
          description: OperatorPolicy is set if an operator has taken it, and names the policy that has allowed that.
          type: string
        policy:
          description: that created it
          type: string
        problem:
          description: why it cannot be restored
          type: string
        retired_size:
          description: RetiredSize is the number of bytes in the images of pruned backups that it still depends on.
          type: integer
          format: int64
        running:
          description: the guest was running
          type: boolean
        size:
          description: bytes in its own images
          type: integer
          format: int64
        test:
          description: the result of its last backup.test
          allOf: [{$ref: '#/components/schemas/BootTest'}]
        type:
          description: incremental if any disk is, one of "full", "incremental"
          type: string
          enum: [full, incremental]
        uuid:
          description: of the guest
          type: string
        verified:
          description: when backup.verify last found it intact; absent with a problem
          type: string
          format: date-time
    BackupCopyArgs:
      description: BackupCopyArgs uploads the backups of a guest that a remote lacks. It requires root.
      type: object
      required: [guest, remote]
      additionalProperties: false
      properties:
        bandwidth:
          description: MiB/s to the remote; 0 for no limit
          type: integer
          format: int64
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        dir:
          description: absolute path; by default that of the policy, or the only one with its backups
          type: string
        guest:
          type: string
        new_chain:
          description: upload the next backup in full
          type: boolean
        remote:
          description: '"NAME:PATH" in the rclone configuration, or an absolute path'
          type: string
        unencrypted:
          description: Unencrypted allows a remote that is neither a path nor encrypted. That of one of the guest's policies does not need it.
          type: boolean
    BackupCopyRequest:
      description: Submits backup.copy. The type of the result is BackupCopyResult.
      x-result: BackupCopyResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/BackupCopyArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [backup.copy]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    BackupCopyResult:
      description: BackupCopyResult is the result of backup.copy.
      type: object
      required: [latest, bytes]
      properties:
        bytes:
          description: uploaded
          type: integer
          format: int64
        copied:
          description: IDs of the backups that were uploaded
          type: array
          items: {type: string}
        damage:
          description: a file that the remote has lost or damaged
          type: string
        expired:
          description: number of chains that were removed
          type: integer
          format: int64
        latest:
          description: ID of the latest backup, which the remote now has
          type: string
        notes:
          description: why a chain has begun or remains
          type: array
          items: {type: string}
    BackupCopyStatus:
      description: BackupCopyStatus is the state of a guest's off-site copy.
      type: object
      required: [remote, state]
      properties:
        behind:
          description: the state is "behind"
          type: boolean
        last_verified:
          type: string
          format: date-time
        latest:
          description: Latest is the time of the policy's latest backup that the remote has.
          type: string
          format: date-time
        problem:
          description: why the state is "failed" or "behind"
          type: string
        remote:
          type: string
        state:
          description: one of "pending", "ok", "due", "behind", "failed"
          type: string
          enum: [pending, ok, due, behind, failed]
        waiting:
          description: Waiting is the time since which a backup has been waiting for its upload.
          type: string
          format: date-time
    BackupCreateArgs:
      description: BackupCreateArgs backs up a guest's disks, definition, NVRAM and TPM state.
      type: object
      required: [guest]
      additionalProperties: false
      properties:
        bandwidth:
          description: MiB/s to and from the directory; 0 for no limit
          type: integer
          format: int64
        compare:
          description: Compare compares each whole disk with the previous backup, stores what its dirty bitmap has missed, and then raises an alarm.
          type: boolean
        compress:
          description: Compress writes zstd clusters, except for encrypted disks.
          type: boolean
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        dir:
          description: Dir is the absolute path of the backup directory on the guest's host. By default, it is that of the guest's policies, or else the one with its backups, or else the only known one.
          type: string
        exclude_disks:
          description: ExcludeDisks lists the targets of disks to leave out, in addition to those of backup.exclude.
          type: array
          items: {type: string}
        full:
          description: start a new chain
          type: boolean
        guest:
          type: string
        scheduled:
          description: Scheduled is set by a backup policy.
          allOf: [{$ref: '#/components/schemas/ScheduledBackup'}]
    BackupCreateRequest:
      description: Submits backup.create. The type of the result is Backup.
      x-result: Backup
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/BackupCreateArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [backup.create]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    BackupDeleteArgs:
      description: BackupDeleteArgs removes one backup of a guest, or all, or the expired ones. Data that later backups need is merged into them.
      type: object
      required: [guest]
      additionalProperties: false
      properties:
        all:
          description: All removes all backups of the guest in the directory, or all its chains in the remote that belong to this cluster.
          type: boolean
        backup:
          description: ID
          type: string
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        dependents:
          description: Dependents also removes the increments that are based on it.
          type: boolean
        dir:
          description: absolute path; by default the only known directory with that backup
          type: string
        expired:
          description: Expired removes those that the policies no longer keep of a deleted guest. It needs the UUID, and the directory or the remote.
          type: boolean
        guest:
          type: string
        remote:
          description: '"NAME:PATH" in the rclone configuration, or an absolute path'
          type: string
    BackupDeleteRequest:
      description: Submits backup.delete. The type of the result is BackupPruneResult.
      x-result: BackupPruneResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/BackupDeleteArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [backup.delete]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    BackupDirectory:
      description: BackupDirectory is a backup directory as one host sees it.
      type: object
      required: [host, backups]
      properties:
        backups:
          description: by guest, oldest first
          type: array
          items: {$ref: '#/components/schemas/Backup'}
        dir:
          description: absent if the host did not answer
          type: string
        host:
          description: the executor for commands that use these backups
          type: string
        problem:
          type: string
    BackupDisk:
      description: BackupDisk is the image of one disk in a backup.
      type: object
      required: [target, file, size, virtual_size]
      properties:
        compared:
          description: the whole disk was compared with the parent
          type: boolean
        compressed:
          type: boolean
        encrypted:
          type: boolean
        file:
          description: absolute path of the qcow2 image
          type: string
        missed:
          description: bytes that differed although the dirty bitmap did not mark them
          type: integer
          format: int64
        parent:
          description: ID of the backup that an increment depends on
          type: string
        reason:
          description: why the image is full
          type: string
        size:
          description: of the file, in bytes
          type: integer
          format: int64
        target:
          description: '"vda"'
          type: string
        virtual_size:
          description: bytes
          type: integer
          format: int64
    BackupExcludeArgs:
      description: BackupExcludeArgs leaves disks of a guest out of all its future backups.
      type: object
      required: [guest, disks]
      additionalProperties: false
      properties:
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        disks:
          description: targets, such as "vdb"
          type: array
          items: {type: string}
        guest:
          type: string
        undo:
          description: include the disks again
          type: boolean
    BackupExcludeRequest:
      description: Submits backup.exclude. The type of the result is BackupExcludeResult.
      x-result: BackupExcludeResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/BackupExcludeArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [backup.exclude]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    BackupExcludeResult:
      description: BackupExcludeResult is the result of backup.exclude.
      type: object
      required: [guest]
      properties:
        excluded:
          description: all disks that are left out now
          type: array
          items: {type: string}
        guest:
          type: string
    BackupList:
      description: BackupList is the result of backup.list.
      type: object
      required: [backups]
      properties:
        backups:
          description: by guest, oldest first
          type: array
          items: {$ref: '#/components/schemas/Backup'}
        directories:
          description: Directories has the space of each directory with any of them.
          type: array
          items: {$ref: '#/components/schemas/DirectorySpace'}
    BackupListArgs:
      description: BackupListArgs lists backups without reading their images.
      type: object
      required: [dir]
      additionalProperties: false
      properties:
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        dir:
          description: absolute path of the backup directory; if empty, all known ones or the remote
          type: string
        guest:
          description: all guests by default
          type: string
        remote:
          description: '"NAME:PATH" in the rclone configuration, or an absolute path'
          type: string
    BackupListRequest:
      description: Submits backup.list. The type of the result is BackupList.
      x-result: BackupList
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/BackupListArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [backup.list]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    BackupPolicy:
      description: BackupPolicy backs up guests on a schedule.
      type: object
      required: [name, guests, dir, schedule, verify, time_zone, parallel, since]
      properties:
        all_tags:
          description: a guest needs all of the tags instead
          type: boolean
        bandwidth:
          description: MiB/s to and from the directory; 0 for no limit
          type: integer
          format: int64
        chain_days:
          description: the age at which a remote chain ends; 30 by default
          type: integer
          format: int64
        compress:
          type: boolean
        copy_bandwidth:
          description: MiB/s for each upload; by default the policy's bandwidth
          type: integer
          format: int64
        copy_private:
          description: CopyPrivate means that the remote was a path or encrypted at that time. Uploads fail while it is neither.
          type: boolean
        copy_since:
          description: when the remote was set
          type: string
          format: date-time
        copy_to:
          description: a remote as for backup.copy
          type: string
        created:
          description: it prunes no earlier backup
          type: string
          format: date-time
        dir:
          description: absolute path of the backup directory on every host
          type: string
        except:
          description: names and shell patterns
          type: array
          items: {type: string}
        guests:
          description: names and shell patterns
          type: array
          items: {type: string}
        keep_daily:
          description: number of days with backups, of which the latest is kept
          type: integer
          format: int64
        keep_deleted:
          description: KeepDeleted is the time in seconds for which it keeps its backups of a deleted guest. Without one, they stay.
          type: integer
          format: int64
        keep_last:
          description: number of latest backups
          type: integer
          format: int64
        keep_monthly:
          description: likewise for months
          type: integer
          format: int64
        keep_weekly:
          description: likewise for ISO weeks
          type: integer
          format: int64
        keep_yearly:
          description: likewise for years
          type: integer
          format: int64
        mount:
          description: mount point that the directory must be on
          type: string
        name:
          type: string
        operator_backups:
          description: OperatorBackups is the number of backups that operators may take of a guest between two of the policy's own. A prune of the policy keeps that many of the latest.
          type: integer
          format: int64
        parallel:
          description: a run waits while its host has this many runs of any policy
          type: integer
          format: int64
        resume:
          description: Resume is set while a policy is suspended after cluster.restore.
          allOf: [{$ref: '#/components/schemas/Schedules'}]
        schedule:
          description: a calendar event as in systemd.time(7), or "never"
          type: string
        since:
          description: when the schedules or the selection of guests last changed
          type: string
          format: date-time
        tags:
          description: it also selects the guests that have any of these
          type: array
          items: {type: string}
        test:
          description: the schedule on which the latest backups are booted
          type: string
        test_remote:
          description: TestRemote is the schedule on which the latest backups in the remote are booted. It is absent for never.
          type: string
        time_zone:
          description: of the schedules and the retention periods
          type: string
        verify:
          description: likewise, for the verification of all backups
          type: string
    BackupPolicyDeleteArgs:
      description: BackupPolicyDeleteArgs deletes a policy, but not its backups. It requires root.
      type: object
      required: [name]
      additionalProperties: false
      properties:
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        name:
          type: string
    BackupPolicyDeleteRequest:
      description: Submits backup.policy-delete. The type of the result is BackupPolicy.
      x-result: BackupPolicy
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/BackupPolicyDeleteArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [backup.policy-delete]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    BackupPolicyRunArgs:
      description: BackupPolicyRunArgs makes a policy due at once. The command ends when that is stored. It requires root.
      type: object
      required: [name]
      additionalProperties: false
      properties:
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        guests:
          description: names; all of the policy by default
          type: array
          items: {type: string}
        name:
          type: string
    BackupPolicyRunRequest:
      description: Submits backup.policy-run. The type of the result is BackupPolicyRunResult.
      x-result: BackupPolicyRunResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/BackupPolicyRunArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [backup.policy-run]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    BackupPolicyRunResult:
      description: BackupPolicyRunResult is the result of backup.policy-run. A guest's run has ended when its BackupStatus has no request any more.
      type: object
      required: [name, requested, guests]
      properties:
        guests:
          type: array
          items: {type: string}
        name:
          type: string
        requested:
          type: string
          format: date-time
        unavailable:
          description: Unavailable lists those of the guests that are backed up only when their host is back.
          type: array
          items: {type: string}
    BackupPolicySetArgs:
      description: BackupPolicySetArgs creates a policy, or changes the given settings of one. It requires root.
      type: object
      required: [name]
      additionalProperties: false
      properties:
        all_tags:
          description: 'with tags: a guest needs all of them, instead of any'
          type: boolean
        bandwidth:
          description: MiB/s for each run; 0 for no limit
          type: integer
          format: int64
        chain_days:
          description: the age at which a remote chain ends; 30 by default
          type: integer
          format: int64
        compress:
          description: for a new policy, true by default if all hosts support it
          type: boolean
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        copy_bandwidth:
          description: MiB/s for each upload; 0 for the policy's bandwidth
          type: integer
          format: int64
        copy_to:
          description: a remote as for backup.copy; empty to end the copies
          type: string
        dir:
          description: required for a new policy
          type: string
        except:
          description: names and shell patterns
          type: array
          items: {type: string}
        guests:
          description: names and shell patterns; all guests by default
          type: array
          items: {type: string}
        keep_daily:
          description: number of days
          type: integer
          format: int64
        keep_deleted:
          description: seconds, at least a day; 0, the default, is unlimited
          type: integer
          format: int64
        keep_last:
          description: as for backup.prune; without any rule, all backups are kept
          type: integer
          format: int64
        keep_monthly:
          description: number of months
          type: integer
          format: int64
        keep_weekly:
          description: number of weeks
          type: integer
          format: int64
        keep_yearly:
          description: number of years
          type: integer
          format: int64
        name:
          type: string
        operator_backups:
          description: that operators may take between two scheduled ones; 0 by default
          type: integer
          format: int64
        parallel:
          description: 2 by default
          type: integer
          format: int64
        resume:
          description: give a restored policy its schedules back
          type: boolean
        schedule:
          description: '"daily" by default'
          type: string
        tags:
          description: guests and tags together replace the selection
          type: array
          items: {type: string}
        test:
          description: '"never" by default'
          type: string
        test_remote:
          description: when the backups in the remote are booted; "never" by default
          type: string
        time_zone:
          description: by default, that of the host
          type: string
        unencrypted:
          description: allow a copy_to that is neither a path nor encrypted
          type: boolean
        verify:
          description: '"monthly" by default'
          type: string
    BackupPolicySetRequest:
      description: Submits backup.policy-set. The type of the result is BackupPolicy.
      x-result: BackupPolicy
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/BackupPolicySetArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [backup.policy-set]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    BackupProof:
      description: BackupProof is what is known about the backups of a guest, whether a policy or a person has created and checked them.
      type: object
      properties:
        booted:
          description: Booted is the last confirmed boot. It is absent while a test has failed.
          type: string
          format: date-time
        copies:
          description: the intact ones first, and then the latest first
          type: array
          items: {$ref: '#/components/schemas/CopyProof'}
        damage:
          description: of a backup in a directory
          type: string
        latest:
          description: Latest is the time of the latest backup in a directory that is not known to be damaged.
          type: string
          format: date-time
        left_out_by:
          description: LeftOutBy names the policies that except the guest, if no other selects it.
          type: array
          items: {type: string}
        test:
          description: Test is the last test, in a directory or a remote, or a failed one that no later test has replaced.
          allOf: [{$ref: '#/components/schemas/BootTest'}]
        unknown:
          description: Unknown tells which directories or hosts could not be read. They may have further backups.
          type: array
          items: {type: string}
        unmet:
          description: Unmet describes each part of the query's requirement that the guest is not known to meet.
          type: array
          items: {type: string}
        verified:
          description: Verified is the last successful verification, in a directory or a remote. It is absent while a directory has damage.
          type: string
          format: date-time
    BackupPruneArgs:
      description: BackupPruneArgs removes the old backups of a guest.
      type: object
      required: [guest]
      additionalProperties: false
      properties:
        bandwidth:
          description: MiB/s to and from the directory; 0 for no limit
          type: integer
          format: int64
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        dir:
          description: absolute path; by default that of the policy, or the only one with backups of the guest
          type: string
        guest:
          type: string
        keep:
          description: the same as keep_last
          type: integer
          format: int64
        keep_daily:
          description: number of days with backups, of which the latest is kept
          type: integer
          format: int64
        keep_last:
          description: number of latest backups
          type: integer
          format: int64
        keep_monthly:
          description: likewise for months
          type: integer
          format: int64
        keep_weekly:
          description: likewise for ISO weeks
          type: integer
          format: int64
        keep_yearly:
          description: likewise for years
          type: integer
          format: int64
        no_merge:
          description: keep the backups that those depend on, instead of merging them
          type: boolean
        policy:
          description: Policy restricts the command to the backups that a policy with this name has created.
          type: string
        since:
          description: Since further restricts it to the runs of that policy from this time on.
          type: string
          format: date-time
        time_zone:
          description: TimeZone, such as "Europe/Berlin", is where days begin; by default that of the host.
          type: string
    BackupPruneRequest:
      description: Submits backup.prune. The type of the result is BackupPruneResult.
      x-result: BackupPruneResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/BackupPruneArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [backup.prune]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    BackupPruneResult:
      description: BackupPruneResult is the result of backup.prune and backup.delete.
      type: object
      required: [removed, kept, freed]
      properties:
        freed:
          description: bytes
          type: integer
          format: int64
        kept:
          description: number of backups
          type: integer
          format: int64
        notes:
          description: why more backups were kept than requested
          type: array
          items: {type: string}
        removed:
          description: number of backups
          type: integer
          format: int64
    BackupRemote:
      description: BackupRemote is a remote in the rclone configuration, without its secrets.
      type: object
      required: [name, type, encrypted]
      properties:
        encrypted:
          type: boolean
        name:
          type: string
        type:
          description: rclone's backend, such as "s3" or "crypt"
          type: string
    BackupRemoteAcceptArgs:
      description: BackupRemoteAcceptArgs lets the cluster write to the remote that this host sees at a path. It requires root.
      type: object
      required: [remote]
      additionalProperties: false
      properties:
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        remote:
          description: as for backup.copy
          type: string
        take_over:
          description: also continue and expire the chains that other clusters have of its guests
          type: boolean
        undo:
          description: forget the remotes at a path that no policy uses
          type: boolean
    BackupRemoteAcceptRequest:
      description: Submits backup.remote-accept. The type of the result is BackupRemoteAcceptResult.
      x-result: BackupRemoteAcceptResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/BackupRemoteAcceptArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [backup.remote-accept]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    BackupRemoteAcceptResult:
      description: BackupRemoteAcceptResult is the result of backup.remote-accept.
      type: object
      required: [remote]
      properties:
        remote:
          type: string
        taken_over:
          description: number of chains
          type: integer
          format: int64
    BackupRemotesRequest:
      description: BackupRemotesRequest replaces the rclone configuration on all hosts. It requires root.
      type: object
      required: [config]
      additionalProperties: false
      properties:
        config:
          description: the content of an unencrypted rclone.conf; empty to delete it
          type: string
    BackupRestoreArgs:
      description: BackupRestoreArgs restores a backup to new volumes and defines the guest with them. It requires root.
      type: object
      required: [guest, dir]
      additionalProperties: false
      properties:
        allow_damaged:
          description: AllowDamaged restores all that is readable of a backup. The warnings list the rest.
          type: boolean
        backup:
          description: ID or date; the latest by default
          type: string
        bandwidth:
          description: MiB/s to and from the directory; 0 for no limit
          type: integer
          format: int64
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        dir:
          description: absolute path of the backup directory; if empty, a known one or the remote
          type: string
        disk:
          description: Disk is the target of one disk to restore to a new volume. No guest is changed or defined.
          type: string
        dns:
          description: addresses of name servers; by default those of the executor, unless DHCP is used
          type: array
          items: {type: string}
        gateways:
          description: at most one for IPv4 and one for IPv6
          type: array
          items: {type: string}
        guest:
          description: the guest that was backed up
          type: string
        ips:
          description: Addresses such as "192.0.2.10/24" and "2001:db8::10/64", or "dhcp" for IPv4. The n-th of each family is that of the n-th interface.
          type: array
          items: {type: string}
        keep_disks:
          description: KeepDisks defines a guest that no live host has on its surviving volumes. Only a disk without any is restored.
          type: boolean
        name:
          description: name of a new guest; by default the original guest is restored
          type: string
        network:
          description: Network replaces the networks of all interfaces; "none" removes the interfaces.
          type: string
        networks:
          description: Networks maps networks and bridges to a network as in `guest.set`, or to "none".
          type: object
          additionalProperties:
            type: string
        only_if_lost:
          description: OnlyIfLost refuses to replace a guest that exists, unless it has lost a disk.
          type: boolean
        remote:
          description: '"NAME:PATH" in the rclone configuration, or an absolute path'
          type: string
        start:
          description: Start starts the guest from the backup, on thin overlays. The data is copied while the guest runs.
          type: boolean
        thick:
          description: create fully allocated volumes
          type: boolean
        thin:
          description: create thin volumes; by default each is allocated like its original
          type: boolean
        to_vg:
          description: volume group of the new volumes; by default where the guest is now
          type: string
        vgs:
          type: object
          additionalProperties:
            type: string
    BackupRestoreRequest:
      description: Submits backup.restore. The type of the result is BackupRestoreResult.
      x-result: BackupRestoreResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/BackupRestoreArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [backup.restore]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    BackupRestoreResult:
      description: BackupRestoreResult is the result of backup.restore.
      type: object
      required: [guest, uuid, host, backup]
      properties:
        backup:
          description: ID
          type: string
        disks:
          type: array
          items: {$ref: '#/components/schemas/ClonedDisk'}
        excluded:
          description: Excluded lists the targets of the disks that the backup does not contain.
          type: array
          items: {type: string}
        guest:
          type: string
        host:
          description: host on which the guest is defined
          type: string
        kept:
          description: Kept has the surviving volumes that the guest uses with their present data, by target.
          type: object
          additionalProperties:
            type: string
        not_inherited:
          description: NotInherited names, in words, the tags and settings of the original that a copy does not get.
          type: array
          items: {type: string}
        registered:
          description: Registered is set if every host defines the guest. Otherwise a warning says why a new guest is not registered.
          type: boolean
        replaced:
          description: Replaced lists the guest's previous volumes, which are kept.
          type: array
          items: {type: string}
        uuid:
          type: string
    BackupSpace:
      description: BackupSpace is the use of one backup directory. Its sizes are those of the images, in bytes.
      type: object
      required: [dir, size, free, used, policies, guests]
      properties:
        dir:
          type: string
        free:
          description: bytes
          type: integer
          format: int64
        guests:
          type: array
          items: {$ref: '#/components/schemas/GuestSpace'}
        low:
          description: Low means that the file system lacks room for three runs of all policies that use it.
          type: boolean
        measured:
          description: absent if there are no figures
          type: string
          format: date-time
        policies:
          type: array
          items: {$ref: '#/components/schemas/PolicySpace'}
        problem:
          description: Problem is why the figures are missing or outdated.
          type: string
        size:
          description: bytes; 0 if it is unknown
          type: integer
          format: int64
        used:
          description: bytes, of all its backups, including manual ones
          type: integer
          format: int64
    BackupStatus:
      description: BackupStatus is the state of a guest under one policy, or of a guest without any.
      type: object
      required: [guest, uuid, state]
      properties:
        copy:
          description: absent unless the policy has a remote
          allOf: [{$ref: '#/components/schemas/BackupCopyStatus'}]
        dir:
          type: string
        excluded:
          description: targets of the disks that are left out
          type: array
          items: {type: string}
        guest:
          type: string
        last_booted:
          description: LastTested is the time of the last backup.test that did not fail, and LastBooted that of the last confirmed one.
          type: string
          format: date-time
        last_success:
          type: string
          format: date-time
        last_tested:
          description: LastTested is the time of the last backup.test that did not fail, and LastBooted that of the last confirmed one.
          type: string
          format: date-time
        last_verified:
          type: string
          format: date-time
        next_run:
          description: in the past while a backup is waiting or running
          type: string
          format: date-time
        omitted:
          description: Omitted lists the other disks that the last backup lacks, such as shareable ones.
          type: array
          items: {$ref: '#/components/schemas/OmittedDisk'}
        overdue:
          description: also set if the state is "failed"
          type: boolean
        policy:
          type: string
        problem:
          description: why the state is "failed" or "overdue"
          type: string
        proof:
          description: Proof is present if the query asks for it. All entries of a guest have the same.
          allOf: [{$ref: '#/components/schemas/BackupProof'}]
        requested:
          description: Requested is set while a run outside of the schedule is waiting or in progress.
          type: string
          format: date-time
        state:
          description: One of "no policy", "pending", "ok", "due", "overdue", "failed", "suspended".
          type: string
          enum: [no policy, pending, ok, due, overdue, failed, suspended]
        uuid:
          type: string
    BackupTestArgs:
      description: BackupTestArgs boots a backup as a temporary guest without a network. It requires root.
      type: object
      required: [guest]
      additionalProperties: false
      properties:
        backup:
          description: ID; the latest by default
          type: string
        bandwidth:
          description: MiB/s from the remote; 0 for no limit
          type: integer
          format: int64
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        dir:
          description: by default, that of the guest's policy or of this host's manual backups
          type: string
        guest:
          type: string
        remote:
          description: '"NAME:PATH" in the rclone configuration, or an absolute path'
          type: string
        timeout:
          description: Timeout is the time for the boot in seconds; by default 600 for a guest that is known to have an agent.
          type: integer
          format: int64
    BackupTestRequest:
      description: Submits backup.test. The type of the result is BackupTestResult.
      x-result: BackupTestResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/BackupTestArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [backup.test]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    BackupTestResult:
      description: BackupTestResult is the result of backup.test, which fails if an expected guest agent does not connect.
      type: object
      required: [guest, backup, confirmed]
      properties:
        backup:
          description: ID
          type: string
        confirmed:
          description: the guest agent has connected
          type: boolean
        guest:
          type: string
        screenshot:
          description: absolute path; for a remote, only on the executor
          type: string
    BackupUndoArgs:
      description: BackupUndoArgs gives a guest the volumes, definition and state that it had before its last restore. It copies and deletes nothing.
      type: object
      required: [guest]
      additionalProperties: false
      properties:
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        guest:
          type: string
    BackupUndoRequest:
      description: Submits backup.undo. The type of the result is BackupUndoResult.
      x-result: BackupUndoResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/BackupUndoArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [backup.undo]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    BackupUndoResult:
      description: BackupUndoResult is the result of backup.undo.
      type: object
      required: [guest, uuid, host, backup]
      properties:
        backup:
          description: ID of the backup that had been restored
          type: string
        guest:
          type: string
        host:
          description: host on which the guest is defined
          type: string
        replaced:
          description: Replaced lists the restored volumes, which are kept.
          type: array
          items: {type: string}
        uuid:
          type: string
        volumes:
          description: Volumes lists those that the guest has again.
          type: array
          items: {type: string}
    BackupVerifyArgs:
      description: BackupVerifyArgs compares the files of backups with their checksums.
      type: object
      required: [dir]
      additionalProperties: false
      properties:
        backup:
          description: ID or date; all backups by default
          type: string
        bandwidth:
          description: MiB/s to and from the directory; 0 for no limit
          type: integer
          format: int64
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        dir:
          description: absolute path of the backup directory; if empty, all known ones or the remote
          type: string
        guest:
          description: all guests by default
          type: string
        remote:
          description: '"NAME:PATH" in the rclone configuration, or an absolute path'
          type: string
    BackupVerifyRequest:
      description: Submits backup.verify. The type of the result is BackupVerifyResult.
      x-result: BackupVerifyResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/BackupVerifyArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [backup.verify]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    BackupVerifyResult:
      description: BackupVerifyResult is the result of backup.verify, which fails if a backup is damaged.
      type: object
      required: [verified]
      properties:
        verified:
          description: number of backups
          type: integer
          format: int64
    BalanceArgs:
      description: BalanceArgs mends broken placement rules and evens out the memory of the hosts.
      type: object
      additionalProperties: false
      properties:
        auto_converge:
          description: Throttle a busy guest at once, instead of raising the downtime first.
          type: boolean
        bandwidth:
          description: MiB/s for each migration and each disk; unlimited by default.
          type: integer
          format: int64
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        max_downtime_ms:
          description: Longest pause of a busy guest, in milliseconds; migration.max_downtime by default.
          type: integer
          format: int64
        parallel:
          description: number of simultaneous migrations, at most 64; 4 by default
          type: integer
          format: int64
    BootFindings:
      description: BootFindings are what a host has found out about the end of its previous boot.
      type: object
      required: [boot, clean, watchdog]
      properties:
        boot:
          description: the ID of the new boot
          type: string
        clean:
          description: 'whether it was shut down: "yes", "no" or "unknown"'
          type: string
        last_entry:
          description: The time of the last entry in the system log of the previous boot.
          type: string
          format: date-time
        lines:
          description: the last error lines of the previous boot, oldest first
          type: array
          items: {$ref: '#/components/schemas/HostLine'}
        panic:
          description: the kernel's message in pstore; untrusted text
          type: string
        previous:
          description: the ID of the previous boot, if it is known
          type: string
        watchdog:
          description: 'whether a watchdog reports that it has reset the host: "yes", "no" or "unknown"'
          type: string
    BootTest:
      description: BootTest is what a backup.test has found.
      type: object
      required: [time, result]
      properties:
        result:
          description: one of "booted", "unconfirmed", "failed"
          type: string
          enum: [booted, unconfirmed, failed]
        time:
          type: string
          format: date-time
    CancelRequest:
      description: CancelRequest cancels a running command.
      type: object
      additionalProperties: false
      properties:
        why:
          description: reason, recorded in the journal
          type: string
    CheckReport:
      description: CheckReport contains the check results of one host.
      type: object
      required: [host, version, results]
      properties:
        alone:
          description: virtlvmd was not running, so some checks were skipped
          type: boolean
        host:
          type: string
        host_id:
          description: sanlock host ID from lvmlocal.conf; absent if unset or unknown
          type: integer
          format: int64
        results:
          type: array
          items: {$ref: '#/components/schemas/CheckResult'}
        version:
          type: string
    CheckResult:
      description: CheckResult is the outcome of one check.
      type: object
      required: [id, group, title, state]
      properties:
        detail:
          type: string
        fix:
          description: recommended action
          type: string
        group:
          description: '"LVM", "sanlock", "libvirt", ...'
          type: string
        id:
          description: such as "lvm.host_id"; stable
          type: string
        repairs:
          description: available automatic repairs
          type: array
          items: {$ref: '#/components/schemas/Repair'}
        state:
          description: one of "PASS", "WARN", "FAIL", "SKIP"
          type: string
          enum: [PASS, WARN, FAIL, SKIP]
        title:
          description: what was checked
          type: string
    CloneArgs:
      description: CloneArgs defines a new guest with copies of the writable disks of a guest that is shut off, or of a snapshot.
      type: object
      required: [guest, name]
      additionalProperties: false
      properties:
        bandwidth:
          description: MiB/s; unlimited by default
          type: integer
          format: int64
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        dns:
          description: addresses of name servers; by default those of the executor, unless DHCP is used
          type: array
          items: {type: string}
        gateways:
          description: at most one for IPv4 and one for IPv6
          type: array
          items: {type: string}
        guest:
          description: name of the source
          type: string
        ha:
          description: enable automatic restart
          type: boolean
        ips:
          description: Addresses such as "192.0.2.10/24" and "2001:db8::10/64", or "dhcp" for IPv4. The n-th of each family is that of the n-th interface.
          type: array
          items: {type: string}
        linked:
          description: use templates as backing images instead of copying them
          type: boolean
        name:
          description: name of the new guest
          type: string
        network_config:
          description: confidential too
          type: string
        networks:
          description: The network of each interface, as in guest.create, or the single value "none". By default those of the source.
          type: array
          items: {type: string}
        snapshot:
          description: clone this snapshot of the source, which may then be running
          type: string
        ssh_keys:
          description: Public keys for cloud-init. Like the next two arguments, they replace that part of the source's seed, or add a seed.
          type: array
          items: {type: string}
        start:
          description: start the guest on the most suitable host
          type: boolean
        tags:
          type: array
          items: {type: string}
        thin:
          description: create thin volumes; by default only for thin sources
          type: boolean
        to_vg:
          description: volume group of the new disks; by default that of each source
          type: string
        user_data:
          description: confidential, as in guest.create
          type: string
    CloneResult:
      description: CloneResult is the result of guest.clone.
      type: object
      required: [guest, uuid, host]
      properties:
        disks:
          type: array
          items: {$ref: '#/components/schemas/ClonedDisk'}
        guest:
          type: string
        host:
          description: host on which the new guest is defined
          type: string
        not_inherited:
          description: NotInherited names, in words, the tags and settings of the original that a copy does not get.
          type: array
          items: {type: string}
        registered:
          description: Registered is set if every host defines the guest. Otherwise a warning says why a new guest is not registered.
          type: boolean
        uuid:
          type: string
    ClonedDisk:
      description: ClonedDisk is a volume that was created for a clone.
      type: object
      required: [target, from, to, format]
      properties:
        backing:
          description: path of the image that the new volume depends on
          type: string
        format:
          type: string
        from:
          description: '"vg/lv" or a file'
          type: string
        target:
          description: '"vda", "nvram"'
          type: string
        to:
          description: '"vg/lv"'
          type: string
    ClusterBalanceRequest:
      description: Submits cluster.balance. The type of the result is HostResult.
      x-result: HostResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/BalanceArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [cluster.balance]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    ClusterGuest:
      description: ClusterGuest is a guest of the cluster.
      type: object
      required: [name, uuid, state, defined_on, registered]
      properties:
        broken_rules:
          description: Describes each placement rule that it breaks where it runs now.
          type: array
          items: {type: string}
        defined_on:
          description: hosts that answered and have the guest
          type: array
          items: {type: string}
        ha:
          description: absent unless automatic restart is enabled
          allOf: [{$ref: '#/components/schemas/GuestHA'}]
        host:
          description: Host on which the guest runs, or may be running if its state is unknown. During a migration, the one whose CPUs run it.
          type: string
        name:
          type: string
        problem:
          type: string
        registered:
          type: boolean
        rules:
          description: Its placement rules; absent if it has none.
          allOf: [{$ref: '#/components/schemas/PlacementRules'}]
        state:
          description: libvirt's state, "shut off" or "unknown"
          type: string
        tags:
          description: sorted
          type: array
          items: {type: string}
        uuid:
          type: string
        wanted:
          description: of a registered guest, "running" or "stopped"
          type: string
    ClusterGuests:
      description: ClusterGuests lists each guest of the cluster once.
      type: object
      required: [host, guests]
      properties:
        down:
          description: Hosts whose leases have expired. The unregistered guests that only they define are missing.
          type: array
          items: {type: string}
        guests:
          description: sorted by name
          type: array
          items: {$ref: '#/components/schemas/ClusterGuest'}
        host:
          description: the host that answers
          type: string
        unreachable:
          description: Hosts that did not answer. Their unregistered guests are missing.
          type: array
          items: {type: string}
    ClusterRestoreArgs:
      description: ClusterRestoreArgs restores all guests that the cluster lacks, with their settings and the backup policies. It requires root.
      type: object
      required: [from]
      additionalProperties: false
      properties:
        as_of:
          description: ignore later backups
          type: string
          format: date-time
        bandwidth:
          description: MiB/s for each restore; 0 for no limit
          type: integer
          format: int64
        cluster:
          description: Cluster is the ID of the cluster whose uploads are restored. It is required if several have uploaded a guest, as after a drill.
          type: string
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        except:
          description: Guests and Except are names and shell patterns; by default all guests are restored.
          type: array
          items: {type: string}
        from:
          description: a backup directory, or a remote as for backup.copy
          type: string
        guests:
          description: Guests and Except are names and shell patterns; by default all guests are restored.
          type: array
          items: {type: string}
        networks:
          description: Networks maps networks and bridges to a network as in `guest.set`, or to "none".
          type: object
          additionalProperties:
            type: string
        parallel:
          description: restores at a time on each host; 4 by default
          type: integer
          format: int64
        start:
          description: start the guests that were running
          type: boolean
        to_vg:
          description: for the volume groups that are not in the map
          type: string
        vgs:
          type: object
          additionalProperties:
            type: string
    ClusterRestoreRequest:
      description: Submits cluster.restore. The type of the result is ClusterRestoreResult.
      x-result: ClusterRestoreResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/ClusterRestoreArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [cluster.restore]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    ClusterRestoreResult:
      description: ClusterRestoreResult is the result of cluster.restore, which fails unless all selected guests exist afterwards.
      type: object
      properties:
        existing:
          description: guests that the cluster already had
          type: array
          items: {type: string}
        filters:
          description: likewise for network filters
          type: array
          items: {type: string}
        grants:
          description: that were added
          type: array
          items: {$ref: '#/components/schemas/Grant'}
        guests:
          description: Guests accounts for every guest that the backups know of, also if the command fails.
          type: array
          items: {$ref: '#/components/schemas/GuestAccount'}
        networks:
          description: that were defined on the hosts that lacked them
          type: array
          items: {type: string}
        policies:
          description: that were added, suspended
          type: array
          items: {type: string}
        restored:
          description: guests
          type: array
          items: {type: string}
        started:
          description: guests
          type: array
          items: {type: string}
    ClusterSelftestRequest:
      description: Submits cluster.selftest. The type of the result is SelftestResult.
      x-result: SelftestResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/SelftestArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [cluster.selftest]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    ClusterSetArgs:
      description: ClusterSetArgs changes the settings that it names, and leaves the others alone.
      type: object
      additionalProperties: false
      properties:
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        forget:
          description: Hosts whose values from virtlvm.toml are removed. A host that runs stores them again.
          type: array
          items: {type: string}
        set:
          description: values by name, as for `virtlvm cluster set`
          type: object
          additionalProperties:
            type: string
        unset:
          description: names of settings
          type: array
          items: {type: string}
    ClusterSetRequest:
      description: Submits cluster.set. The type of the result is ClusterSettings.
      x-result: ClusterSettings
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/ClusterSetArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [cluster.set]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    ClusterSetting:
      description: ClusterSetting is one setting. Its values have the form that cluster.set takes.
      type: object
      required: [name, description, value, default]
      properties:
        cluster:
          description: from cluster.set
          type: string
        default:
          type: string
        description:
          type: string
        hosts:
          description: from the virtlvm.toml of each host that sets the key
          type: object
          additionalProperties:
            type: string
        key:
          description: in virtlvm.toml
          type: string
        name:
          type: string
        value:
          description: in effect
          type: string
    ClusterSettings:
      description: ClusterSettings has every setting of the cluster.
      type: object
      required: [settings]
      properties:
        settings:
          type: array
          items: {$ref: '#/components/schemas/ClusterSetting'}
        unread:
          description: Why the stored settings cannot be read. This host then zeroes what it deletes, prunes nothing, and otherwise applies the values that it has last read.
          type: string
    ClusterShutdownRequest:
      description: Submits cluster.shutdown. The type of the result is HostResult.
      x-result: HostResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/ShutdownArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [cluster.shutdown]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    ClusterStartArgs:
      description: ClusterStartArgs starts the guests that cluster.shutdown has stopped, the highest priority first.
      type: object
      additionalProperties: false
      properties:
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
    ClusterStartRequest:
      description: Submits cluster.start. The type of the result is HostResult.
      x-result: HostResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/ClusterStartArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [cluster.start]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    Command:
      description: 'Command is a journal record: a background command, or a step such as one LVM call. A background command has a record on its origin and on its executor. It has ended once `finished` is present, and it succeeded if `error` is then absent.'
      type: object
      required: [id, kind, state, argv, targets, cause, created, exit_code]
      properties:
        answer:
          description: Result of a successful command; the request schema of each command type names its type. Absent if an operator resolved the command or the executor did not report a result.
          type: object
          anyOf:
            - $ref: '#/components/schemas/Grant'
            - $ref: '#/components/schemas/AccessRevokeResult'
            - $ref: '#/components/schemas/BackupCopyResult'
            - $ref: '#/components/schemas/Backup'
            - $ref: '#/components/schemas/BackupPruneResult'
            - $ref: '#/components/schemas/BackupExcludeResult'
            - $ref: '#/components/schemas/BackupList'
            - $ref: '#/components/schemas/BackupPolicy'
            - $ref: '#/components/schemas/BackupPolicyRunResult'
            - $ref: '#/components/schemas/BackupRemoteAcceptResult'
            - $ref: '#/components/schemas/BackupRestoreResult'
            - $ref: '#/components/schemas/BackupTestResult'
            - $ref: '#/components/schemas/BackupUndoResult'
            - $ref: '#/components/schemas/BackupVerifyResult'
            - $ref: '#/components/schemas/HostResult'
            - $ref: '#/components/schemas/ClusterRestoreResult'
            - $ref: '#/components/schemas/SelftestResult'
            - $ref: '#/components/schemas/ClusterSettings'
            - $ref: '#/components/schemas/DiskResult'
            - $ref: '#/components/schemas/CloneResult'
            - $ref: '#/components/schemas/NewGuestResult'
            - $ref: '#/components/schemas/GuestDeleteResult'
            - $ref: '#/components/schemas/MoveResult'
            - $ref: '#/components/schemas/PauseResult'
            - $ref: '#/components/schemas/StartResult'
            - $ref: '#/components/schemas/RegisterResult'
            - $ref: '#/components/schemas/GuestRenameResult'
            - $ref: '#/components/schemas/ResetStateResult'
            - $ref: '#/components/schemas/GuestSetResult'
            - $ref: '#/components/schemas/StopResult'
            - $ref: '#/components/schemas/HASetResult'
            - $ref: '#/components/schemas/HostSyncResult'
            - $ref: '#/components/schemas/GuestSnapshotResult'
            - $ref: '#/components/schemas/SnapshotPruneResult'
            - $ref: '#/components/schemas/VGResult'
            - $ref: '#/components/schemas/AssignResult'
            - $ref: '#/components/schemas/VolumeResult'
            - $ref: '#/components/schemas/EraseResult'
            - $ref: '#/components/schemas/SnapshotResult'
            - $ref: '#/components/schemas/FlattenResult'
            - $ref: '#/components/schemas/PruneResult'
            - $ref: '#/components/schemas/TemplateResult'
        args:
          description: arguments as submitted, with confidential values redacted
          type: object
        argv:
          description: command line of a step
          type: array
          items: {type: string}
        attempts:
          description: number of attempts to determine the outcome
          type: integer
          format: int64
        cancelled:
          description: who requested cancellation, and why
          type: string
        cause:
          description: initiator, such as "hook prepare vm1" or "operator uid 0"
          type: string
        changed:
          description: time of the last state change
          type: string
          format: date-time
        created:
          type: string
          format: date-time
        deadline:
          type: string
          format: date-time
        error:
          description: why the command failed
          type: string
        executor:
          description: host that runs the command
          type: string
        exit_code:
          description: exit status of a step's program; 0 for another command that has succeeded; else -1
          type: integer
          format: int64
        finished:
          type: string
          format: date-time
        history:
          description: oldest first; omitted from listings
          type: array
          items: {$ref: '#/components/schemas/Transition'}
        hook_call:
          description: ID of the hook call that caused the step
          type: integer
          format: int64
        id:
          description: unique on this host
          type: integer
          format: int64
        kind:
          description: command type such as "volume.create", or step type such as "activate"
          type: string
        next:
          description: time of the next attempt
          type: string
          format: date-time
        on_disconnect:
          description: '"continue", "cancel"'
          type: string
        origin:
          description: host that received the submission
          type: string
        outcome:
          description: human-readable result
          type: string
        peer_id:
          description: on the origin, the command's ID on the executor
          type: integer
          format: int64
        peer_state:
          description: on the origin, the state that the executor last reported
          type: string
        pid:
          description: process ID of a step's program
          type: integer
          format: int64
        progress:
          $ref: '#/components/schemas/Progress'
        remedies:
          description: Remedies are commands that the summary advises. It can advise others too.
          type: array
          items: {$ref: '#/components/schemas/Remedy'}
        sequence:
          description: request number, unique on the origin
          type: integer
          format: int64
        side:
          description: role of this host, one of "local", "origin", "executor"
          type: string
          enum: [local, origin, executor]
        state:
          description: One of "CREATED", "STARTED", "PROCESSING", "PROCESSING_IN_BACKEND", "COMPLETED", "FAILED", "TIMED_OUT", "INTERRUPTED", "DANGLED_IN_BACKEND", "RECONCILING", "RECONCILED", "RECONCILE_FAILED", "RECONCILE_RETRY", "RECONCILE_SKIPPED". The final states are COMPLETED, FAILED and RECONCILED.
          type: string
          enum: [CREATED, STARTED, PROCESSING, PROCESSING_IN_BACKEND, COMPLETED, FAILED, TIMED_OUT, INTERRUPTED, DANGLED_IN_BACKEND, RECONCILING, RECONCILED, RECONCILE_FAILED, RECONCILE_RETRY, RECONCILE_SKIPPED]
        stderr:
          type: string
        summary:
          description: 'Summary is the error or the outcome of a background command without the warnings: the main statement, and then its notes. A result that release 0.6.0 has recorded is one line.'
          type: array
          items: {type: string}
        targets:
          description: affected volumes ("vg/lv") and guests
          type: array
          items: {type: string}
        unacknowledged:
          description: the other host has not confirmed the result yet
          type: boolean
        warnings:
          description: Warnings include those of its sub-commands. The error or the outcome ends with their messages.
          type: array
          items: {$ref: '#/components/schemas/Warning'}
        why:
          description: reason for the current state
          type: string
    CommandPlan:
      description: CommandPlan is the result of a dry run.
      type: object
      required: [kind, host, targets, volumes]
      properties:
        backups:
          description: Backups is present for backup.prune, oldest first. For backup.restore, it has the backup to restore.
          type: array
          items: {$ref: '#/components/schemas/PlannedBackup'}
        changes:
          description: Changes is what else would be different afterwards.
          type: array
          items: {$ref: '#/components/schemas/PlannedChange'}
        definition:
          description: Definition is the libvirt XML of the guest, for the command types that create one.
          type: string
        digest:
          description: Digest identifies the host, the losses and the changes. Pass it as the argument "confirmed" to run this plan or nothing.
          type: string
        guests:
          description: Guests is present for the command types that start, stop, distribute, delete, rename or replace guests.
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        host:
          description: host that would run the command
          type: string
        kind:
          type: string
        losses:
          description: Losses is what the command would destroy or discard.
          type: array
          items: {$ref: '#/components/schemas/PlannedLoss'}
        notes:
          description: Notes are warnings, and what an import would replace or drop.
          type: array
          items: {type: string}
        remedies:
          description: Remedies are commands that the notes advise. They can advise others too.
          type: array
          items: {$ref: '#/components/schemas/Remedy'}
        stop_first:
          description: StopFirst is present if the command is refused until a guest is stopped. Only a request with "assume_stopped" gets such a plan.
          allOf: [{$ref: '#/components/schemas/PlannedStop'}]
        targets:
          type: array
          items: {type: string}
        volumes:
          description: empty if the command type has no per-volume plan
          type: array
          items: {$ref: '#/components/schemas/PlannedVolume'}
        warnings:
          type: array
          items: {$ref: '#/components/schemas/Warning'}
    CommandRequest:
      description: CommandRequest submits a background command.
      oneOf:
        - $ref: '#/components/schemas/AccessGrantRequest'
        - $ref: '#/components/schemas/AccessRevokeRequest'
        - $ref: '#/components/schemas/BackupCopyRequest'
        - $ref: '#/components/schemas/BackupCreateRequest'
        - $ref: '#/components/schemas/BackupDeleteRequest'
        - $ref: '#/components/schemas/BackupExcludeRequest'
        - $ref: '#/components/schemas/BackupListRequest'
        - $ref: '#/components/schemas/BackupPolicyDeleteRequest'
        - $ref: '#/components/schemas/BackupPolicyRunRequest'
        - $ref: '#/components/schemas/BackupPolicySetRequest'
        - $ref: '#/components/schemas/BackupPruneRequest'
        - $ref: '#/components/schemas/BackupRemoteAcceptRequest'
        - $ref: '#/components/schemas/BackupRestoreRequest'
        - $ref: '#/components/schemas/BackupTestRequest'
        - $ref: '#/components/schemas/BackupUndoRequest'
        - $ref: '#/components/schemas/BackupVerifyRequest'
        - $ref: '#/components/schemas/ClusterBalanceRequest'
        - $ref: '#/components/schemas/ClusterRestoreRequest'
        - $ref: '#/components/schemas/ClusterSelftestRequest'
        - $ref: '#/components/schemas/ClusterSetRequest'
        - $ref: '#/components/schemas/ClusterShutdownRequest'
        - $ref: '#/components/schemas/ClusterStartRequest'
        - $ref: '#/components/schemas/GuestAddDiskRequest'
        - $ref: '#/components/schemas/GuestAttachRequest'
        - $ref: '#/components/schemas/GuestCloneRequest'
        - $ref: '#/components/schemas/GuestCreateRequest'
        - $ref: '#/components/schemas/GuestDeleteRequest'
        - $ref: '#/components/schemas/GuestDetachRequest'
        - $ref: '#/components/schemas/GuestImportRequest'
        - $ref: '#/components/schemas/GuestInsertRequest'
        - $ref: '#/components/schemas/GuestMigrateRequest'
        - $ref: '#/components/schemas/GuestMoveRequest'
        - $ref: '#/components/schemas/GuestPauseRequest'
        - $ref: '#/components/schemas/GuestRebootRequest'
        - $ref: '#/components/schemas/GuestRegisterRequest'
        - $ref: '#/components/schemas/GuestRenameRequest'
        - $ref: '#/components/schemas/GuestResetStateRequest'
        - $ref: '#/components/schemas/GuestResolveRequest'
        - $ref: '#/components/schemas/GuestResumeRequest'
        - $ref: '#/components/schemas/GuestSetRequest'
        - $ref: '#/components/schemas/GuestStartRequest'
        - $ref: '#/components/schemas/GuestStopRequest'
        - $ref: '#/components/schemas/GuestUnregisterRequest'
        - $ref: '#/components/schemas/HADisableRequest'
        - $ref: '#/components/schemas/HAEnableRequest'
        - $ref: '#/components/schemas/HASetRequest'
        - $ref: '#/components/schemas/HostDrainRequest'
        - $ref: '#/components/schemas/HostEvacuateRequest'
        - $ref: '#/components/schemas/HostRemoveRequest'
        - $ref: '#/components/schemas/HostRestoreRequest'
        - $ref: '#/components/schemas/HostSyncRequest'
        - $ref: '#/components/schemas/SnapshotCreateRequest'
        - $ref: '#/components/schemas/SnapshotDeleteRequest'
        - $ref: '#/components/schemas/SnapshotPruneRequest'
        - $ref: '#/components/schemas/SnapshotRepairRequest'
        - $ref: '#/components/schemas/SnapshotRevertRequest'
        - $ref: '#/components/schemas/SnapshotRollbackRequest'
        - $ref: '#/components/schemas/VGCreateRequest'
        - $ref: '#/components/schemas/VGEvacuateRequest'
        - $ref: '#/components/schemas/VGExtendRequest'
        - $ref: '#/components/schemas/VGGrowRequest'
        - $ref: '#/components/schemas/VGReduceRequest'
        - $ref: '#/components/schemas/VGRemoveRequest'
        - $ref: '#/components/schemas/VolumeAssignRequest'
        - $ref: '#/components/schemas/VolumeCompactRequest'
        - $ref: '#/components/schemas/VolumeCopyRequest'
        - $ref: '#/components/schemas/VolumeCreateRequest'
        - $ref: '#/components/schemas/VolumeDeleteRequest'
        - $ref: '#/components/schemas/VolumeEraseRequest'
        - $ref: '#/components/schemas/VolumeExportRequest'
        - $ref: '#/components/schemas/VolumeFlattenRequest'
        - $ref: '#/components/schemas/VolumeImportRequest'
        - $ref: '#/components/schemas/VolumeMoveRequest'
        - $ref: '#/components/schemas/VolumePruneRequest'
        - $ref: '#/components/schemas/VolumePVMoveRequest'
        - $ref: '#/components/schemas/VolumeRelocateRequest'
        - $ref: '#/components/schemas/VolumeResizeRequest'
        - $ref: '#/components/schemas/VolumeSnapshotRequest'
        - $ref: '#/components/schemas/VolumeTemplateRequest'
      discriminator:
        mapping:
          access.grant: '#/components/schemas/AccessGrantRequest'
          access.revoke: '#/components/schemas/AccessRevokeRequest'
          backup.copy: '#/components/schemas/BackupCopyRequest'
          backup.create: '#/components/schemas/BackupCreateRequest'
          backup.delete: '#/components/schemas/BackupDeleteRequest'
          backup.exclude: '#/components/schemas/BackupExcludeRequest'
          backup.list: '#/components/schemas/BackupListRequest'
          backup.policy-delete: '#/components/schemas/BackupPolicyDeleteRequest'
          backup.policy-run: '#/components/schemas/BackupPolicyRunRequest'
          backup.policy-set: '#/components/schemas/BackupPolicySetRequest'
          backup.prune: '#/components/schemas/BackupPruneRequest'
          backup.remote-accept: '#/components/schemas/BackupRemoteAcceptRequest'
          backup.restore: '#/components/schemas/BackupRestoreRequest'
          backup.test: '#/components/schemas/BackupTestRequest'
          backup.undo: '#/components/schemas/BackupUndoRequest'
          backup.verify: '#/components/schemas/BackupVerifyRequest'
          cluster.balance: '#/components/schemas/ClusterBalanceRequest'
          cluster.restore: '#/components/schemas/ClusterRestoreRequest'
          cluster.selftest: '#/components/schemas/ClusterSelftestRequest'
          cluster.set: '#/components/schemas/ClusterSetRequest'
          cluster.shutdown: '#/components/schemas/ClusterShutdownRequest'
          cluster.start: '#/components/schemas/ClusterStartRequest'
          guest.add-disk: '#/components/schemas/GuestAddDiskRequest'
          guest.attach: '#/components/schemas/GuestAttachRequest'
          guest.clone: '#/components/schemas/GuestCloneRequest'
          guest.create: '#/components/schemas/GuestCreateRequest'
          guest.delete: '#/components/schemas/GuestDeleteRequest'
          guest.detach: '#/components/schemas/GuestDetachRequest'
          guest.import: '#/components/schemas/GuestImportRequest'
          guest.insert: '#/components/schemas/GuestInsertRequest'
          guest.migrate: '#/components/schemas/GuestMigrateRequest'
          guest.move: '#/components/schemas/GuestMoveRequest'
          guest.pause: '#/components/schemas/GuestPauseRequest'
          guest.reboot: '#/components/schemas/GuestRebootRequest'
          guest.register: '#/components/schemas/GuestRegisterRequest'
          guest.rename: '#/components/schemas/GuestRenameRequest'
          guest.reset-state: '#/components/schemas/GuestResetStateRequest'
          guest.resolve: '#/components/schemas/GuestResolveRequest'
          guest.resume: '#/components/schemas/GuestResumeRequest'
          guest.set: '#/components/schemas/GuestSetRequest'
          guest.start: '#/components/schemas/GuestStartRequest'
          guest.stop: '#/components/schemas/GuestStopRequest'
          guest.unregister: '#/components/schemas/GuestUnregisterRequest'
          ha.disable: '#/components/schemas/HADisableRequest'
          ha.enable: '#/components/schemas/HAEnableRequest'
          ha.set: '#/components/schemas/HASetRequest'
          host.drain: '#/components/schemas/HostDrainRequest'
          host.evacuate: '#/components/schemas/HostEvacuateRequest'
          host.remove: '#/components/schemas/HostRemoveRequest'
          host.restore: '#/components/schemas/HostRestoreRequest'
          host.sync: '#/components/schemas/HostSyncRequest'
          snapshot.create: '#/components/schemas/SnapshotCreateRequest'
          snapshot.delete: '#/components/schemas/SnapshotDeleteRequest'
          snapshot.prune: '#/components/schemas/SnapshotPruneRequest'
          snapshot.repair: '#/components/schemas/SnapshotRepairRequest'
          snapshot.revert: '#/components/schemas/SnapshotRevertRequest'
          snapshot.rollback: '#/components/schemas/SnapshotRollbackRequest'
          vg.create: '#/components/schemas/VGCreateRequest'
          vg.evacuate: '#/components/schemas/VGEvacuateRequest'
          vg.extend: '#/components/schemas/VGExtendRequest'
          vg.grow: '#/components/schemas/VGGrowRequest'
          vg.reduce: '#/components/schemas/VGReduceRequest'
          vg.remove: '#/components/schemas/VGRemoveRequest'
          volume.assign: '#/components/schemas/VolumeAssignRequest'
          volume.compact: '#/components/schemas/VolumeCompactRequest'
          volume.copy: '#/components/schemas/VolumeCopyRequest'
          volume.create: '#/components/schemas/VolumeCreateRequest'
          volume.delete: '#/components/schemas/VolumeDeleteRequest'
          volume.erase: '#/components/schemas/VolumeEraseRequest'
          volume.export: '#/components/schemas/VolumeExportRequest'
          volume.flatten: '#/components/schemas/VolumeFlattenRequest'
          volume.import: '#/components/schemas/VolumeImportRequest'
          volume.move: '#/components/schemas/VolumeMoveRequest'
          volume.prune: '#/components/schemas/VolumePruneRequest'
          volume.pvmove: '#/components/schemas/VolumePVMoveRequest'
          volume.relocate: '#/components/schemas/VolumeRelocateRequest'
          volume.resize: '#/components/schemas/VolumeResizeRequest'
          volume.snapshot: '#/components/schemas/VolumeSnapshotRequest'
          volume.template: '#/components/schemas/VolumeTemplateRequest'
        propertyName: kind
    CommandSummary:
      description: CommandSummary counts the background commands that are still open.
      type: object
      required: [running, unresolved, skipped, unsent]
      properties:
        running:
          description: submitted or in progress
          type: integer
          format: int64
        skipped:
          description: must be resolved by an operator
          type: integer
          format: int64
        unresolved:
          description: being reconciled
          type: integer
          format: int64
        unsent:
          description: ended, but not yet acknowledged by the other host
          type: integer
          format: int64
    CompactArgs:
      description: CompactArgs returns the unused space of a qcow2 volume to its volume group.
      type: object
      required: [volume]
      additionalProperties: false
      properties:
        bandwidth:
          description: MiB/s; unlimited by default
          type: integer
          format: int64
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        format:
          description: current format, one of "raw", "qcow2"; by default the recorded format
          type: string
          enum: [raw, qcow2]
        volume:
          description: '"vg/lv"'
          type: string
    ConsoleRequest:
      description: ConsoleRequest opens the serial console or the display of a running guest.
      type: object
      required: [guest]
      additionalProperties: false
      properties:
        force:
          description: disconnect another user of the serial console
          type: boolean
        guest:
          type: string
        vnc:
          description: the stream is RFB instead of serial data
          type: boolean
    CopyArgs:
      description: CopyArgs copies one volume to another. No running guest may use either.
      type: object
      required: [source, destination]
      additionalProperties: false
      properties:
        bandwidth:
          description: MiB/s; unlimited by default
          type: integer
          format: int64
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        destination:
          description: '"vg/lv"'
          type: string
        format:
          description: source format, one of "raw", "qcow2"; by default the recorded format
          type: string
          enum: [raw, qcow2]
        overwrite:
          description: overwrite an existing destination instead of creating it
          type: boolean
        shared:
          description: read the source under a shared lock, as for a template
          type: boolean
        source:
          description: '"vg/lv"'
          type: string
        to_format:
          description: destination format, one of "raw", "qcow2"; by default that of the source
          type: string
          enum: [raw, qcow2]
    CopyProof:
      description: CopyProof is what the cluster has recorded about the copy of a guest in one remote.
      type: object
      required: [remote]
      properties:
        booted:
          description: the last confirmed boot; absent while a test has failed
          type: string
          format: date-time
        damage:
          type: string
        encryption:
          description: Encryption tells what encrypts that backup; one of "remote", "disks", "none". It is absent if that is unknown.
          type: string
          enum: [remote, disks, none]
        latest:
          description: of the data in the last uploaded backup
          type: string
          format: date-time
        remote:
          type: string
        test:
          $ref: '#/components/schemas/BootTest'
        verified:
          description: absent after damage, until the next successful verification
          type: string
          format: date-time
    CreateArgs:
      description: CreateArgs creates a volume.
      type: object
      required: [volume]
      additionalProperties: false
      properties:
        backing:
          description: backing image, "vg/lv"
          type: string
        backing_format:
          description: one of "raw", "qcow2"; by default the recorded format
          type: string
          enum: [raw, qcow2]
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        format:
          description: one of "raw", "qcow2"; by default raw, or qcow2 with a backing image
          type: string
          enum: [raw, qcow2]
        label:
          description: what the owner calls the disk
          type: string
        no_zero:
          description: do not zero the new space; a guest can then read data of deleted volumes
          type: boolean
        owner:
          description: the UUID of a guest, or "none"; see DiskIdentity
          type: string
        secret:
          description: encrypt the new qcow2 image with the libvirt secret that has this UUID
          type: string
        size:
          description: Virtual size in bytes, rounded up to whole extents for a raw volume. Required unless there is a backing image.
          type: integer
          format: int64
        thin:
          description: create a qcow2 volume that grows on demand
          type: boolean
        unencrypted:
          description: do not encrypt it, although its guest has an encrypted disk
          type: boolean
        volume:
          description: '"vg/lv"'
          type: string
        zero:
          description: zero the new space of a raw volume, which is the default
          type: boolean
    DamagedLUN:
      description: DamagedLUN is a physical volume that has lost its label or metadata.
      type: object
      required: [pv, device, overwritten]
      properties:
        device:
          type: string
        overwritten:
          description: bytes at its start
          type: integer
          format: int64
        pv:
          description: UUID
          type: string
        volumes:
          description: Volumes have extents in the overwritten range, so their data is lost.
          type: array
          items: {type: string}
    DeleteArgs:
      description: DeleteArgs removes an unused volume.
      type: object
      required: [volume]
      additionalProperties: false
      properties:
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        discard:
          description: discard the blocks after erasing
          type: boolean
        leftover:
          description: An LV UUID. The command is refused unless the volume has it, and is a leftover.
          type: string
        throttle:
          description: erase rate in MiB/s; unlimited by default
          type: integer
          format: int64
        volume:
          description: '"vg/lv"'
          type: string
        zero:
          description: erase the volume first; implied by the setting zero-on-delete
          type: boolean
    DetachArgs:
      description: DetachArgs detaches a disk from a guest.
      type: object
      required: [guest, disk]
      additionalProperties: false
      properties:
        config:
          description: change the definition; alone, not the running guest
          type: boolean
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        disk:
          description: '"vg/lv", or the disk''s target'
          type: string
        guest:
          description: name
          type: string
        live:
          description: change the running guest; alone, only until it stops
          type: boolean
        persistent:
          description: Persistent changes the definition, and also the guest if it is running. It is the default, unless the guest is transient.
          type: boolean
    DirectorySpace:
      description: DirectorySpace describes the file system of a backup directory.
      type: object
      required: [dir, size, free]
      properties:
        dir:
          type: string
        free:
          description: bytes
          type: integer
          format: int64
        size:
          description: bytes; 0 if it is unknown
          type: integer
          format: int64
    DiskCopy:
      description: DiskCopy is the copy that fills a disk while its guest already runs.
      type: object
      required: [kind, state]
      properties:
        done:
          description: bytes, while it is copying
          type: integer
          format: int64
        kind:
          description: '"import" or "restore"'
          type: string
        left:
          description: estimated seconds; absent if unknown
          type: integer
          format: int64
        sources:
          description: Sources are the files of an import. They must remain until the copies of all the guest's disks are complete.
          type: array
          items: {type: string}
        state:
          description: '"copying", "waiting", "changed" or, for an import, "complete"'
          type: string
        total:
          description: bytes; absent if unknown
          type: integer
          format: int64
    DiskCounters:
      description: DiskCounters count the completed requests of a guest to one disk.
      type: object
      required: [read, write]
      properties:
        read:
          $ref: '#/components/schemas/RequestCounters'
        write:
          $ref: '#/components/schemas/RequestCounters'
    DiskIdentity:
      description: DiskIdentity is what a volume shares with its snapshot layers, and with the volumes that replace it in a move or restore.
      type: object
      required: [id]
      properties:
        assigned:
          description: The owner is stored. Otherwise the disk belongs to the guest that writes to it, which listings of volumes omit.
          type: boolean
        id:
          type: string
        label:
          description: What the owner calls the disk. If it is not assigned, the name of its first volume.
          type: string
        owner:
          description: The UUID of the guest with which the disk is deleted, "none" for an independent disk, or "unknown".
          type: string
    DiskLimit:
      description: DiskLimit is one budget for the reads and writes of all disks of a guest. What is absent is unlimited.
      type: object
      properties:
        bytes:
          description: per second
          type: integer
          format: int64
        iops:
          description: requests per second
          type: integer
          format: int64
    DiskResult:
      description: DiskResult is the result of guest.attach and guest.detach.
      type: object
      required: [guest, target, live, config]
      properties:
        config:
          description: the definition was changed
          type: boolean
        guest:
          type: string
        live:
          description: the running guest was changed
          type: boolean
        target:
          description: '"vda"'
          type: string
        volume:
          description: absent for an ejected medium that is not a managed volume
          type: string
    DrainArgs:
      description: DrainArgs takes a host out of placement and migrates its running guests to other hosts.
      type: object
      required: [host]
      additionalProperties: false
      properties:
        auto_converge:
          description: Throttle a busy guest at once, instead of raising the downtime first.
          type: boolean
        bandwidth:
          description: MiB/s for each migration and each disk; unlimited by default.
          type: integer
          format: int64
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        elapsed:
          description: The seconds of that deadline which earlier attempts have used.
          type: integer
          format: int64
        host:
          type: string
        max_downtime_ms:
          description: Longest pause of a busy guest, in milliseconds; migration.max_downtime by default.
          type: integer
          format: int64
        parallel:
          description: number of simultaneous migrations, at most 64; 4 by default
          type: integer
          format: int64
        shutdown:
          description: The host is shutting down. It stays in placement, gives up at migration.shutdown_deadline, and restores itself after its boot.
          type: boolean
        to:
          description: the only destination; by default one is chosen for each guest
          type: string
    DriveTemplate:
      description: DriveTemplate is the template that is a backing image of a disk.
      type: object
      required: [name, volume]
      properties:
        name:
          description: '"vg/name"'
          type: string
        replaced:
          description: new guests get a later image
          type: boolean
        volume:
          description: '"vg/lv" of the image that the disk has'
          type: string
    Endpoint:
      description: Endpoint is the host on which an operation on a volume should run.
      type: object
      required: [volume, op, host, host_id, self, reason, text]
      properties:
        host:
          type: string
        host_id:
          description: sanlock host ID
          type: integer
          format: int64
        op:
          type: string
        reason:
          description: '"explicit", "holder", "guest" or "up" (first live host)'
          type: string
        self:
          description: this is the responding host
          type: boolean
        text:
          description: human-readable reason
          type: string
        volume:
          type: string
    EraseArgs:
      description: EraseArgs overwrites an unused volume with zeros.
      type: object
      required: [volume]
      additionalProperties: false
      properties:
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        discard:
          description: discard the blocks afterwards
          type: boolean
        throttle:
          description: MiB/s; unlimited by default
          type: integer
          format: int64
        volume:
          description: '"vg/lv"'
          type: string
    EraseResult:
      description: EraseResult is the result of volume.erase and volume.delete.
      type: object
      required: [volume, size, zeroed, deleted]
      properties:
        deleted:
          type: boolean
        size:
          description: bytes
          type: integer
          format: int64
        volume:
          type: string
        zeroed:
          type: boolean
    Error:
      description: Error is the body of an error response.
      type: object
      required: [kind, message]
      properties:
        code:
          description: 'Code is stable, and identifies a particular refusal: "guest_intact". Most errors have none. Later releases may add codes.'
          type: string
        kind:
          $ref: '#/components/schemas/Kind'
        message:
          description: one human-readable line; the wording can change
          type: string
        remedies:
          description: Remedies are commands that the message advises. It can advise others too.
          type: array
          items: {$ref: '#/components/schemas/Remedy'}
        usage:
          description: set when a host refuses to release a volume
          allOf: [{$ref: '#/components/schemas/Usage'}]
    EvacuateHostArgs:
      description: EvacuateHostArgs asks a host through the shared storage to stop its registered guests, so that other hosts start them.
      type: object
      required: [host]
      additionalProperties: false
      properties:
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        host:
          type: string
        timeout:
          description: seconds after which a guest is powered off, at most 1800; 120 by default
          type: integer
          format: int64
    Event:
      description: Event is a transition of any command in the journal.
      type: object
      required: [id, time, command, kind, side, targets, from, to]
      properties:
        cause:
          type: string
        command:
          description: command ID
          type: integer
          format: int64
        from:
          description: previous state
          type: string
        id:
          description: increasing, with gaps
          type: integer
          format: int64
        kind:
          type: string
        side:
          type: string
        targets:
          type: array
          items: {type: string}
        time:
          type: string
          format: date-time
        to:
          description: new state; unchanged for a remark
          type: string
    ExportArgs:
      description: ExportArgs copies a volume, which a running guest may be using, to a new file.
      type: object
      required: [volume, file]
      additionalProperties: false
      properties:
        bandwidth:
          description: MiB/s, if no guest is using the volume; unlimited by default
          type: integer
          format: int64
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        file:
          description: absolute path on the executor
          type: string
        format:
          description: volume format, one of "raw", "qcow2"; by default the recorded format
          type: string
          enum: [raw, qcow2]
        to_format:
          description: file format, one of "raw", "qcow2"; by default that of the extension, or else of the volume
          type: string
          enum: [raw, qcow2]
        volume:
          description: '"vg/lv"'
          type: string
    FencedRequest:
      description: FencedRequest declares that a host is powered off, so that its failure to respond no longer blocks volumes of VGs without lvmlockd.
      type: object
      required: [host]
      additionalProperties: false
      properties:
        host:
          type: string
        withdraw:
          type: boolean
    FileListing:
      description: FileListing has the entries of a directory in the order of their names.
      type: object
      required: [backup, path, files]
      properties:
        backup:
          description: its ID
          type: string
        files:
          type: array
          items: {$ref: '#/components/schemas/GuestFile'}
        path:
          description: without symbolic links
          allOf: [{$ref: '#/components/schemas/GuestPath'}]
    FilesExtractRequest:
      description: FilesExtractRequest asks for a tar archive of files and directories.
      type: object
      required: [session, paths]
      additionalProperties: false
      properties:
        content:
          description: sends the content of one regular file instead of an archive
          type: boolean
        filesystem:
          description: as for a listing
          type: string
        paths:
          type: array
          items: {$ref: '#/components/schemas/GuestPath'}
        session:
          type: string
    FilesListRequest:
      description: FilesListRequest asks for the entries of a directory, or for that of another file.
      type: object
      required: [session, path]
      additionalProperties: false
      properties:
        filesystem:
          description: Filesystem is the device whose top directory is "/". By default, paths are those of the guest's operating system.
          type: string
        path:
          $ref: '#/components/schemas/GuestPath'
        session:
          type: string
    FilesOpenRequest:
      description: FilesOpenRequest selects the backup whose files are to be read.
      type: object
      required: [guest]
      additionalProperties: false
      properties:
        allow_damaged:
          description: AllowDamaged opens a backup that is known to be damaged. Reading a damaged block is still an error.
          type: boolean
        backup:
          description: an ID or a date; the latest by default
          type: string
        dir:
          description: by default, the known one that has the backup
          type: string
        disk:
          description: the target of the only disk to read, such as vdb
          type: string
        guest:
          description: name or UUID
          type: string
        keys:
          description: Keys are passphrases for the LUKS devices inside the guest. Each is tried on each device, and none is stored.
          type: array
          items: {type: string}
        remote:
          description: '"NAME:PATH" in the rclone configuration, or an absolute path'
          type: string
    FilesSession:
      description: FilesSession is an open backup.
      type: object
      required: [session, guest, backup, created, filesystems]
      properties:
        backup:
          description: its ID
          type: string
        created:
          type: string
          format: date-time
        filesystems:
          type: array
          items: {$ref: '#/components/schemas/GuestFilesystem'}
        guest:
          type: string
        session:
          type: string
        warnings:
          type: array
          items: {type: string}
    FilesSessionRequest:
      description: FilesSessionRequest names a session.
      type: object
      required: [session]
      additionalProperties: false
      properties:
        session:
          type: string
    FlattenArgs:
      description: FlattenArgs copies the backing chain of an overlay into it. A running guest may be using the volume.
      type: object
      required: [volume]
      additionalProperties: false
      properties:
        bandwidth:
          description: MiB/s; unlimited by default
          type: integer
          format: int64
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        format:
          description: current format, one of "raw", "qcow2"; by default the recorded format
          type: string
          enum: [raw, qcow2]
        volume:
          description: '"vg/lv"'
          type: string
    FlattenResult:
      description: FlattenResult is the result of volume.flatten.
      type: object
      required: [volume]
      properties:
        former_backing:
          description: FormerBacking lists the images on which the volume depended, nearest first, as "vg/lv" or paths. They are kept.
          type: array
          items: {type: string}
        size:
          description: bytes of the logical volume; absent if LVM could not be queried
          type: integer
          format: int64
        volume:
          description: '"vg/lv"'
          type: string
    Grant:
      description: Grant gives the members of a Unix group a role on the guests that have a tag. A group has one grant for each tag.
      type: object
      required: [group, tag, role, max_snapshots]
      properties:
        group:
          type: string
        max_snapshots:
          description: The number of snapshots that delegates may keep of each guest; 0 for the role console.
          type: integer
          format: int64
        role:
          description: one of "console", "operator"
          type: string
          enum: [console, operator]
        tag:
          type: string
    Guest:
      description: Guest is a guest that runs here or has holds here.
      type: object
      required: [name, uuid, state, pid, volumes, can_migrate]
      properties:
        can_migrate:
          description: this host knows of no obstacle to a live migration
          type: boolean
        cannot_migrate:
          description: one line per obstacle
          type: array
          items: {type: string}
        job:
          description: libvirt's async job, such as "migration out"
          type: string
        name:
          type: string
        note:
          type: string
        pid:
          description: process ID of QEMU
          type: integer
          format: int64
        state:
          description: libvirt's state, "gone", or "unknown"
          type: string
        uuid:
          type: string
        volumes:
          type: array
          items: {$ref: '#/components/schemas/GuestDisk'}
    GuestAccess:
      description: GuestAccess is what a delegate may do with one guest. Each role opens its consoles and reads its history.
      type: object
      required: [name, uuid, role, commands, max_snapshots]
      properties:
        commands:
          description: the command types that the caller may submit for it
          type: array
          items: {type: string}
        max_snapshots:
          description: as in a grant
          type: integer
          format: int64
        name:
          type: string
        role:
          description: one of "console", "operator"
          type: string
          enum: [console, operator]
        uuid:
          type: string
    GuestAccount:
      description: GuestAccount tells what cluster.restore has done about a guest.
      type: object
      required: [guest, state]
      properties:
        backup:
          description: ID of the backup from which it was restored, now or earlier
          type: string
        guest:
          description: its UUID if no backup has its name
          type: string
        reason:
          description: why it was not restored
          type: string
        state:
          description: one of "restored", "present", "missing", "deleted", "skipped"
          type: string
          enum: [restored, present, missing, deleted, skipped]
        time:
          description: of the data in that backup
          type: string
          format: date-time
        uuid:
          type: string
    GuestAddDiskRequest:
      description: Submits guest.add-disk. The type of the result is DiskResult.
      x-result: DiskResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/AddDiskArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [guest.add-disk]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    GuestAddress:
      description: GuestAddress is an IP address of a running guest.
      type: object
      required: [address, source]
      properties:
        address:
          type: string
        interface:
          description: its name in the guest, if the agent reports it
          type: string
        mac:
          type: string
        prefix:
          description: length of the network prefix, if known
          type: integer
          format: int64
        source:
          description: one of "agent", "lease", "arp"
          type: string
          enum: [agent, lease, arp]
    GuestAttachRequest:
      description: Submits guest.attach. The type of the result is DiskResult.
      x-result: DiskResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/AttachArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [guest.attach]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    GuestCloneRequest:
      description: Submits guest.clone. The type of the result is CloneResult.
      x-result: CloneResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/CloneArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [guest.clone]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    GuestCreateArgs:
      description: GuestCreateArgs creates and registers a guest with one thin disk. One of image, cdrom and pxe is required.
      type: object
      required: [name]
      additionalProperties: false
      properties:
        bandwidth:
          description: MiB/s; unlimited by default
          type: integer
          format: int64
        cdrom:
          description: 'Installation medium: the absolute path of an ISO image on the executor, which is copied, or a volume as "vg/lv".'
          type: string
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        cpu:
          description: A CPU model, "host-model" or "host-passthrough", then any of ",+FEATURE" and ",-FEATURE". By default the best model of all hosts.
          type: string
        cpu_weight:
          description: Its share of a host whose CPUs are all busy, from 2 to 10000. 0 restores the default, which is 100 with cgroup v2.
          type: integer
          format: int64
        cpus:
          description: 1 by default
          type: integer
          format: int64
        disk_limit:
          description: replaces all limits of its disks; an empty object removes them
          allOf: [{$ref: '#/components/schemas/DiskLimit'}]
        dns:
          description: addresses of name servers; by default those of the executor, unless DHCP is used
          type: array
          items: {type: string}
        drivers:
          description: a second medium, like cdrom
          type: string
        gateways:
          description: at most one for IPv4 and one for IPv6
          type: array
          items: {type: string}
        ha:
          description: enable automatic restart
          type: boolean
        image:
          description: 'Content of the disk: the absolute path of an image on the executor, or a template as "vg/lv".'
          type: string
        ips:
          description: Addresses such as "192.0.2.10/24" and "2001:db8::10/64", or "dhcp" for IPv4. The n-th of each family is that of the n-th interface.
          type: array
          items: {type: string}
        linked:
          description: use the template as a backing image instead of copying it
          type: boolean
        machine:
          description: '"q35", "pc", or one of their versions'
          type: string
        max_cpus:
          description: The number of CPUs that the guest can grow to while it runs. By default, Linux gets room that costs at most 2% of its memory.
          type: integer
          format: int64
        max_memory:
          description: bytes that it can grow to while it runs; by default it has no room
          type: integer
          format: int64
        memory:
          description: bytes; 1 GiB by default
          type: integer
          format: int64
        name:
          type: string
        network_config:
          description: Content of cloud-init's network-config. It is confidential too.
          type: string
        networks:
          description: A libvirt network or a bridge for each interface, with the options of guest.set, or the single value "none". By default the cluster's only network.
          type: array
          items: {type: string}
        os:
          description: '"linux" or "windows". Windows implies UEFI with Secure Boot and a TPM, and by default 2 CPUs, 4 GiB of memory and a disk of 64 GiB.'
          type: string
        pxe:
          description: boot from the network as long as the disk is not bootable
          type: boolean
        size:
          description: of the disk in bytes; by default that of the image, or else 20 GiB
          type: integer
          format: int64
        ssh_keys:
          description: Public keys for cloud-init, each a line of authorized_keys.
          type: array
          items: {type: string}
        start:
          description: start the guest on the most suitable host
          type: boolean
        tags:
          type: array
          items: {type: string}
        tpm:
          type: boolean
        uefi:
          type: boolean
        user_data:
          description: 'Content of cloud-init''s user-data. It is confidential: the journal shows it as "(redacted)".'
          type: string
        vg:
          description: by default that of the template, or else the only managed volume group
          type: string
    GuestCreateRequest:
      description: Submits guest.create. The type of the result is NewGuestResult.
      x-result: NewGuestResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/GuestCreateArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [guest.create]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    GuestDeleteArgs:
      description: GuestDeleteArgs deletes a stopped guest on all hosts, with its snapshots and the volumes that only it uses.
      type: object
      required: [guest]
      additionalProperties: false
      properties:
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        discard:
          description: zero and discard the volumes first, so that a thin LUN reclaims them
          type: boolean
        disks:
          description: The IDs of the disks to delete, also if they are detached. The other disks are kept. By default the guest's attached disks.
          type: array
          items: {type: string}
        guest:
          description: name
          type: string
        keep_volumes:
          description: delete no volume
          type: boolean
    GuestDeleteRequest:
      description: Submits guest.delete. The type of the result is GuestDeleteResult.
      x-result: GuestDeleteResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/GuestDeleteArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [guest.delete]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    GuestDeleteResult:
      description: GuestDeleteResult is the result of guest.delete.
      type: object
      required: [guest, uuid]
      properties:
        deleted:
          description: '"vg/lv"'
          type: array
          items: {type: string}
        guest:
          type: string
        kept:
          type: array
          items: {$ref: '#/components/schemas/KeptImage'}
        kept_state:
          description: The directory with the TPM state that may unlock what is kept, on the executor and the other hosts that defined the guest.
          type: string
        not_reached:
          description: Hosts that were not reached. They remove their copies of the guest when they return.
          type: array
          items: {type: string}
        uuid:
          type: string
    GuestDetachRequest:
      description: Submits guest.detach. The type of the result is DiskResult.
      x-result: DiskResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/DetachArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [guest.detach]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    GuestDirectory:
      description: GuestDirectory lists the guests that run or are defined on the hosts of the cluster.
      type: object
      required: [host, guests]
      properties:
        down:
          description: Down lists the hosts whose leases have expired. They run no guest, but their definitions are missing.
          type: array
          items: {type: string}
        guests:
          description: sorted by name and host
          type: array
          items: {$ref: '#/components/schemas/GuestEntry'}
        host:
          description: the host that answers
          type: string
        unreachable:
          description: 'Unreachable lists the hosts whose guests are missing: they did not answer.'
          type: array
          items: {type: string}
    GuestDisk:
      description: GuestDisk is a volume that a guest uses.
      type: object
      required: [volume, role, phase, wanted, actual]
      properties:
        actual:
          type: string
        phase:
          description: 'hold phase: "held", "lent", "incoming" or "ending"'
          type: string
        role:
          description: '"writable", "shareable", "readonly", "backing", "mirror"'
          type: string
        volume:
          description: '"vg/lv"'
          type: string
        wanted:
          type: string
    GuestDrive:
      description: GuestDrive is a disk or a CD drive. Its sizes are known only for a managed volume.
      type: object
      required: [target, device]
      properties:
        allocated:
          description: bytes of the volume and the guest's snapshot layers below it
          type: integer
          format: int64
        copy:
          description: Copy is set for a disk whose guest has started before its import or restore was complete.
          allOf: [{$ref: '#/components/schemas/DiskCopy'}]
        device:
          description: '"disk", "cdrom", "floppy" or "lun"'
          type: string
        disk:
          $ref: '#/components/schemas/DiskIdentity'
        encrypted:
          description: the definition gives it a secret
          type: boolean
        format:
          description: such as "raw"
          type: string
        seed:
          description: it contains the configuration for cloud-init
          type: boolean
        shared:
          description: it is read-only or shareable
          type: boolean
        size:
          description: bytes that the guest sees
          type: integer
          format: int64
        source:
          description: '"vg/lv" or a path; absent for an empty drive and a network disk'
          type: string
        target:
          description: such as "vda"
          type: string
        template:
          description: Template is set if the disk is linked to one.
          allOf: [{$ref: '#/components/schemas/DriveTemplate'}]
        used:
          description: bytes of those that contain data; only for a thin volume
          type: integer
          format: int64
    GuestEntry:
      description: GuestEntry identifies a guest on one host.
      type: object
      required: [name, uuid, host, state]
      properties:
        disk_changes:
          description: DiskChanges says how the disks of a running guest differ from its definition on Host.
          type: array
          items: {type: string}
        host:
          type: string
        id:
          description: libvirt's ID of a running guest on Host
          type: integer
          format: int64
        name:
          type: string
        state:
          description: libvirt's state, GuestShutOff or Unknown
          type: string
        tags:
          description: sorted
          type: array
          items: {type: string}
        uuid:
          description: empty if the definition cannot be read
          type: string
    GuestFile:
      description: GuestFile is an entry of a directory in a backup.
      type: object
      required: [name, path, type, size, mode, uid, gid]
      properties:
        gid:
          description: the number of its group
          type: integer
          format: int64
        mode:
          description: the permissions in octal, such as 0644
          type: string
        modified:
          type: string
          format: date-time
        name:
          description: for display; it has U+FFFD for each byte that is not valid UTF-8
          type: string
        path:
          $ref: '#/components/schemas/GuestPath'
        size:
          description: bytes
          type: integer
          format: int64
        target:
          description: of a symbolic link
          allOf: [{$ref: '#/components/schemas/GuestPath'}]
        type:
          $ref: '#/components/schemas/GuestFileType'
        uid:
          description: the number of its owner
          type: integer
          format: int64
    GuestFileType:
      description: GuestFileType is the type of a file. Devices, pipes and sockets are special.
      type: string
      enum: [file, directory, link, special]
    GuestFilesystem:
      description: GuestFilesystem is a file system in a backup, or an encrypted device that can contain some.
      type: object
      required: [device, type]
      properties:
        device:
          description: Device is a name such as /dev/sda2 or /dev/VG/LV. The disks are /dev/sda, /dev/sdb and so on, in the order of the backup.
          type: string
        label:
          type: string
        locked:
          description: none of the keys opens it
          type: boolean
        type:
          type: string
    GuestForecast:
      description: GuestForecast says what would become of an HA guest if its host failed now.
      type: object
      required: [guest, outcome]
      properties:
        guest:
          type: string
        outcome:
          description: One of "restarts", "overcommits", "stays down", "unknown".
          type: string
          enum: [restarts, overcommits, stays down, unknown]
        reason:
          description: absent if the outcome is "restarts"
          type: string
        to:
          description: the host that would restart it
          type: string
    GuestHA:
      description: GuestHA is the restart policy and status of a guest.
      type: object
      required: [state, priority, restarts, max_restarts]
      properties:
        apart:
          description: its keep-apart group
          type: string
        delay:
          description: seconds from its start to that of lower priorities
          type: integer
          format: int64
        detail:
          type: string
        hosts:
          description: allowed hosts; absent means all
          type: array
          items: {type: string}
        max_restarts:
          description: number of restarts after which the guest counts as failed
          type: integer
          format: int64
        no_panic_device:
          description: Its definition has no panic device, so a crash of its operating system goes unnoticed.
          type: boolean
        priority:
          description: higher priorities restart first
          type: integer
          format: int64
        restarts:
          description: since the guest last ran for ten minutes
          type: integer
          format: int64
        restarts_on:
          description: The host that would restart it if its own failed now.
          type: string
        state:
          description: One of "protected", "unprotected", "stopped", "waiting", "restarting", "failed", "blocked", "unknown".
          type: string
          enum: [protected, unprotected, stopped, waiting, restarting, failed, blocked, unknown]
    GuestHandoff:
      description: GuestHandoff lists the recent live migrations of a guest.
      type: object
      required: [guest, uuid, migrations]
      properties:
        guest:
          type: string
        migrations:
          description: the current migration, if any, and the last finished one
          type: array
          items: {$ref: '#/components/schemas/Migration'}
        uuid:
          type: string
    GuestImportArgs:
      description: GuestImportArgs creates and registers a guest from the export of another hypervisor. Its disks become thin volumes.
      type: object
      required: [source]
      additionalProperties: false
      properties:
        bandwidth:
          description: MiB/s; unlimited by default
          type: integer
          format: int64
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        convert:
          description: install virtio drivers with virt-v2v; only root may
          type: boolean
        cpu:
          description: A CPU model, "host-model" or "host-passthrough", then any of ",+FEATURE" and ",-FEATURE". By default the best model of all hosts.
          type: string
        ha:
          description: enable automatic restart
          type: boolean
        keep_uuid:
          description: keep the BIOS UUID and the serial number
          type: boolean
        machine:
          description: '"q35", "pc", or one of their versions'
          type: string
        name:
          description: by default the name in the source
          type: string
        networks:
          description: Each is "OLD=NEW", or "NEW" for all other networks of the source. NEW is a libvirt network, a bridge, or "none" to drop the interface. By default a network keeps its name, or the source's only network becomes the cluster's only one.
          type: array
          items: {type: string}
        os:
          description: '"linux" or "windows"; by default as the source says'
          type: string
        source:
          description: 'Absolute path on the executor: an .ova, .ovf, .vmx, libvirt .xml or Proxmox .conf file, or a directory that contains one of them.'
          type: string
        start:
          description: start the guest on the most suitable host
          type: boolean
        start_now:
          description: StartNow starts the guest at once, and copies its disks while it runs. Only root may.
          type: boolean
        storages:
          description: each is "NAME=DIR" for a storage of Proxmox; only root may
          type: array
          items: {type: string}
        tags:
          type: array
          items: {type: string}
        vg:
          description: by default the only managed volume group
          type: string
    GuestImportRequest:
      description: Submits guest.import. The type of the result is NewGuestResult.
      x-result: NewGuestResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/GuestImportArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [guest.import]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    GuestInsertRequest:
      description: Submits guest.insert. The type of the result is DiskResult.
      x-result: DiskResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/InsertArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [guest.insert]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    GuestInterface:
      description: GuestInterface is a network interface.
      type: object
      required: [mac, network]
      properties:
        down:
          type: boolean
        limit:
          description: bytes per second, in each direction
          type: integer
          format: int64
        mac:
          type: string
        model:
          type: string
        network:
          description: a libvirt network, a bridge or another host interface
          type: string
        port_group:
          type: string
        trunk:
          description: the VLANs that the guest sees tagged
          type: array
          items: {type: integer, format: int64}
        vlan:
          description: of the frames that the guest sees untagged
          type: integer
          format: int64
    GuestMigrateRequest:
      description: Submits guest.migrate. The type of the result is MoveResult.
      x-result: MoveResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/MigrateArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [guest.migrate]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    GuestMoveArgs:
      description: GuestMoveArgs moves a guest's disks to a volume group or directory, the guest to another host, or both.
      type: object
      required: [guest]
      additionalProperties: false
      properties:
        auto_converge:
          description: Throttle a busy guest at once, instead of raising the downtime first.
          type: boolean
        backing:
          description: with to_vg, also copy the templates and other backing images
          type: boolean
        bandwidth:
          description: MiB/s for each migration and each disk; unlimited by default.
          type: integer
          format: int64
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        delete_source:
          description: Delete the volumes that the move has superseded, unless something needs them.
          type: boolean
        disks:
          description: '"vda", "vg/lv" or a path; by default the writable disks outside the destination'
          type: array
          items: {type: string}
        format:
          description: new format, one of "raw", "qcow2"; unchanged by default
          type: string
          enum: [raw, qcow2]
        guest:
          description: name
          type: string
        max_downtime_ms:
          description: Longest pause of a busy guest, in milliseconds; migration.max_downtime by default.
          type: integer
          format: int64
        name:
          description: of the new volume or file, for a single disk; by default derived from the source
          type: string
        thin:
          description: create thin volumes; by default only for thin sources
          type: boolean
        to_dir:
          description: destination directory, an absolute path
          type: string
        to_host:
          description: destination host
          type: string
        to_vg:
          description: destination volume group
          type: string
        with:
          description: With to_host, the members of its keep-together group that the caller moves too.
          type: array
          items: {type: string}
    GuestMoveRequest:
      description: Submits guest.move. The type of the result is MoveResult.
      x-result: MoveResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/GuestMoveArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [guest.move]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    GuestPath:
      description: GuestPath is a path in a guest, which can contain any byte but NUL. In JSON, a percent sign and each byte that is not valid UTF-8 are written as %XX.
      type: string
    GuestPauseRequest:
      description: Submits guest.pause. The type of the result is PauseResult.
      x-result: PauseResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/PauseArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [guest.pause]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    GuestRebootRequest:
      description: Submits guest.reboot. The type of the result is StartResult.
      x-result: StartResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/StopArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [guest.reboot]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    GuestRegisterRequest:
      description: Submits guest.register. The type of the result is RegisterResult.
      x-result: RegisterResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/RegisterArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [guest.register]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    GuestRenameArgs:
      description: GuestRenameArgs renames a stopped guest on all hosts. Its volumes keep their names.
      type: object
      required: [guest, name]
      additionalProperties: false
      properties:
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        guest:
          description: current name
          type: string
        name:
          description: new name
          type: string
    GuestRenameRequest:
      description: Submits guest.rename. The type of the result is GuestRenameResult.
      x-result: GuestRenameResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/GuestRenameArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [guest.rename]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    GuestRenameResult:
      description: GuestRenameResult is the result of guest.rename.
      type: object
      required: [guest, uuid]
      properties:
        guest:
          description: new name
          type: string
        not_reached:
          description: Hosts that were not reached. They rename their copies of the guest when they return.
          type: array
          items: {type: string}
        uuid:
          type: string
    GuestResetStateRequest:
      description: Submits guest.reset-state. The type of the result is ResetStateResult.
      x-result: ResetStateResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/ResetStateArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [guest.reset-state]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    GuestResolveRequest:
      description: Submits guest.resolve. The type of the result is RegisterResult.
      x-result: RegisterResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/ResolveEditArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [guest.resolve]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    GuestResources:
      description: GuestResources describes the live configuration of a guest, or its current definition if it is shut off.
      type: object
      required: [name, uuid]
      properties:
        addresses:
          type: array
          items: {$ref: '#/components/schemas/GuestAddress'}
        cpus:
          description: number of virtual CPUs
          type: integer
          format: int64
        drives:
          type: array
          items: {$ref: '#/components/schemas/GuestDrive'}
        macs:
          description: of the interfaces of a running guest
          type: array
          items: {type: string}
        memory:
          description: bytes at boot
          type: integer
          format: int64
        name:
          type: string
        pending:
          description: see GuestSettings
          type: array
          items: {type: string}
        problem:
          description: why something is missing
          type: string
        running_since:
          description: When the guest was started, on whichever host. Absent unless it is running, and that is known.
          type: string
          format: date-time
        uuid:
          type: string
    GuestResumeRequest:
      description: Submits guest.resume. The type of the result is PauseResult.
      x-result: PauseResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/PauseArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [guest.resume]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    GuestSetArgs:
      description: GuestSetArgs changes the definition of a guest on all hosts, and the running guest as far as libvirt can. What is absent stays as it is.
      type: object
      required: [guest]
      additionalProperties: false
      properties:
        add_cdrom:
          description: skipped if it has an empty CD drive besides that of a new guest
          type: boolean
        add_networks:
          description: each like `network`; skipped if the guest has such an interface
          type: array
          items: {type: string}
        add_tags:
          type: array
          items: {type: string}
        apart:
          description: its keep-apart group
          type: string
        boot:
          description: Each is "disk", "cdrom", "network", the target of a drive, or a MAC address.
          type: array
          items: {type: string}
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        cpu:
          description: A CPU model, "best", "host-model" or "host-passthrough", then any of ",+FEATURE" and ",-FEATURE".
          type: string
        cpu_weight:
          description: Its share of a host whose CPUs are all busy, from 2 to 10000. 0 restores the default, which is 100 with cgroup v2.
          type: integer
          format: int64
        cpus:
          description: number of virtual CPUs
          type: integer
          format: int64
        description:
          type: string
        disk_limit:
          description: replaces all limits of its disks; an empty object removes them
          allOf: [{$ref: '#/components/schemas/DiskLimit'}]
        dns:
          description: by default the present ones, unless it changes to DHCP
          type: array
          items: {type: string}
        freeze:
          description: let backups and snapshots freeze its file systems, as they do by default
          type: boolean
        gateways:
          description: by default the present ones that its addresses can reach
          type: array
          items: {type: string}
        guest:
          type: string
        hosts:
          description: all hosts that may run the guest
          type: array
          items: {type: string}
        interface:
          description: The MAC address or present network of the interface that `network` changes; by default the only one.
          type: string
        ips:
          description: all its addresses, as in guest.create; not empty
          type: array
          items: {type: string}
        max_cpus:
          description: The number of CPUs that the guest can grow to while it runs, from its next start on. Its present size leaves no room.
          type: integer
          format: int64
        max_memory:
          description: bytes; see max_cpus
          type: integer
          format: int64
        memory:
          description: bytes
          type: integer
          format: int64
        network:
          description: 'The new connection of an interface: "NETWORK", then any of ",vlan=", ",trunk=", ",portgroup=", ",model=", ",mac=", ",link=" and ",limit=".'
          type: string
        network_config:
          description: content of cloud-init's network-config; confidential
          type: string
        panic_device:
          description: let the guest report a crash of its operating system
          type: boolean
        protect:
          description: refuse the deletion of the guest and its volumes
          type: boolean
        remove_host:
          description: RemoveHost takes one host off the allowed hosts that the guest has when the change is applied.
          type: string
        remove_networks:
          description: each like `interface`
          type: array
          items: {type: string}
        remove_tags:
          type: array
          items: {type: string}
        ssh_keys:
          description: all public keys for cloud-init
          type: array
          items: {type: string}
        together:
          description: its keep-together group
          type: string
        tune_disks:
          description: add the disk settings of a new guest
          type: boolean
        update_boot_keys:
          description: Add Microsoft's Secure Boot certificates of 2023 to a stopped guest. With a TPM, the plan has a loss.
          type: boolean
        user_data:
          description: Content of cloud-init's user-data; confidential. If any part of the seed changes, cloud-init then runs as on a new machine.
          type: string
    GuestSetRequest:
      description: Submits guest.set. The type of the result is GuestSetResult.
      x-result: GuestSetResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/GuestSetArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [guest.set]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    GuestSetResult:
      description: GuestSetResult is the result of guest.set.
      type: object
      required: [guest]
      properties:
        changes:
          description: absent if the guest already had the settings
          type: array
          items: {type: string}
        guest:
          type: string
        pending:
          description: see GuestSettings
          type: array
          items: {type: string}
    GuestSettings:
      description: GuestSettings describes the definition of a guest.
      type: object
      required: [cpus, memory, protected]
      properties:
        addresses:
          description: Addresses are those from the argument ips. Those of a network-config are confidential.
          type: array
          items: {$ref: '#/components/schemas/SeedAddresses'}
        agent:
          description: The state of its guest agent, one of "connected", "disconnected". Absent unless its CPUs are running.
          type: string
          enum: [connected, disconnected]
        boot:
          description: as in GuestSetArgs
          type: array
          items: {type: string}
        cd_drives:
          description: targets
          type: array
          items: {type: string}
        cpu:
          description: the model or mode
          type: string
        cpu_weight:
          description: absent for the default
          type: integer
          format: int64
        cpus:
          description: number of virtual CPUs
          type: integer
          format: int64
        description:
          type: string
        disk_limit:
          description: DiskLimit is the budget that its disks share.
          allOf: [{$ref: '#/components/schemas/DiskLimit'}]
        interfaces:
          type: array
          items: {$ref: '#/components/schemas/GuestInterface'}
        machine:
          description: such as "pc-q35-7.2"
          type: string
        max_cpus:
          description: The number of CPUs that it can grow to while it runs; absent if it has no room.
          type: integer
          format: int64
        max_memory:
          description: bytes; see max_cpus
          type: integer
          format: int64
        memory:
          description: bytes
          type: integer
          format: int64
        no_freeze:
          description: backups and snapshots do not freeze its file systems
          type: boolean
        online:
          description: Online is what its operating system uses, according to its agent. It is present only if the guest has grown since its start.
          allOf: [{$ref: '#/components/schemas/GuestSize'}]
        other_limits:
          description: OtherLimits says in words what only virsh can set, and which disks do not have exactly disk_limit.
          type: array
          items: {type: string}
        panic_device:
          type: boolean
        pending:
          description: Pending says in words how the definition differs from the running guest, which gets it at its next start.
          type: array
          items: {type: string}
        pending_kinds:
          description: 'PendingKinds has each kind of the pending changes once: "size" (CPUs or memory), "interface" or "other". Later releases may add kinds. Release 0.6.0 reports none.'
          type: array
          items: {type: string}
        protected:
          type: boolean
        tags:
          description: sorted
          type: array
          items: {type: string}
        tpm:
          type: boolean
        uefi:
          type: boolean
    GuestSize:
      description: GuestSize is a number of CPUs and an amount of memory.
      type: object
      properties:
        cpus:
          description: number of virtual CPUs
          type: integer
          format: int64
        memory:
          description: bytes
          type: integer
          format: int64
    GuestSnapshot:
      description: GuestSnapshot describes a snapshot of a guest.
      type: object
      required: [name, created, current, running, quiesced, disks]
      properties:
        created:
          type: string
          format: date-time
        current:
          description: the guest's disks descend directly from it
          type: boolean
        delegated:
          description: A delegate has created it, so operators may delete it as long as the guest has all its disks.
          type: boolean
        description:
          type: string
        disks:
          type: array
          items: {$ref: '#/components/schemas/SnapshotDisk'}
        expires:
          description: Expires is when it is deleted. It is absent if the snapshot stays.
          type: string
          format: date-time
        guest:
          description: absent before 0.5.0
          type: string
        name:
          type: string
        parent:
          type: string
        problem:
          description: damage, or an unfinished command
          type: string
        quiesced:
          description: the guest agent had frozen the file systems
          type: boolean
        running:
          description: the guest was running
          type: boolean
        uuid:
          description: of the guest
          type: string
    GuestSnapshotArgs:
      description: GuestSnapshotArgs selects a snapshot of a guest.
      type: object
      required: [guest]
      additionalProperties: false
      properties:
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        guest:
          type: string
        name:
          description: by default the current snapshot
          type: string
    GuestSnapshotResult:
      description: GuestSnapshotResult is the result of the snapshot commands.
      type: object
      required: [guest]
      properties:
        guest:
          type: string
        name:
          type: string
    GuestSpace:
      description: GuestSpace is the part of one guest in a BackupSpace.
      type: object
      required: [guest, backups, used]
      properties:
        backups:
          description: their number
          type: integer
          format: int64
        deleted:
          description: when the guest was deleted, if it was
          type: string
          format: date-time
        guest:
          description: its name in its latest backup
          type: string
        used:
          description: bytes
          type: integer
          format: int64
        uuid:
          type: string
    GuestStartRequest:
      description: Submits guest.start. The type of the result is StartResult.
      x-result: StartResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/StartArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [guest.start]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    GuestStopRequest:
      description: Submits guest.stop. The type of the result is StopResult.
      x-result: StopResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/StopArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [guest.stop]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    GuestUnregisterRequest:
      description: Submits guest.unregister. The type of the result is RegisterResult.
      x-result: RegisterResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/RegisterArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [guest.unregister]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    HAArgs:
      description: HAArgs enables automatic restarts. An omitted field keeps its current value.
      type: object
      required: [guest]
      additionalProperties: false
      properties:
        apart:
          description: keep-apart group, whose members run on different hosts; empty means none
          type: string
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        delay:
          description: seconds from its start to that of lower priorities, at most 3600; default 0
          type: integer
          format: int64
        guest:
          type: string
        hosts:
          description: hosts that may run the guest; empty means all
          type: array
          items: {type: string}
        max_restarts:
          description: restarts without ten minutes of uptime in between; default 5
          type: integer
          format: int64
        priority:
          description: higher priorities restart first; default 0
          type: integer
          format: int64
    HADisableRequest:
      description: Submits ha.disable. The type of the result is RegisterResult.
      x-result: RegisterResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/RegisterArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [ha.disable]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    HAEnableRequest:
      description: Submits ha.enable. The type of the result is RegisterResult.
      x-result: RegisterResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/HAArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [ha.enable]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    HAHost:
      description: HAHost is one host in an HAStatus.
      type: object
      required: [host, state, migrates_at_shutdown]
      properties:
        detail:
          type: string
        host:
          type: string
        leaving:
          description: The guests that are leaving it, or that it is looking for another host for.
          type: array
          items: {type: string}
        migrates_at_shutdown:
          description: Whether it migrates its guests when it shuts down. It is false if the host or its libvirt does not answer.
          type: boolean
        no_uplink:
          description: The networks of HA guests that have lost their uplink there.
          type: array
          items: {type: string}
        returning:
          description: The guests that its last shutdown has sent away, and that it is about to take back.
          type: array
          items: {type: string}
        state:
          description: '"ready"; "unreachable"; "degraded" if its libvirt does not answer, it cannot use a LUN, or it could not restart an HA guest that is allowed on it; "unprotected" if its own HA guests would not all restart elsewhere; or "unknown" if that cannot be determined.'
          type: string
        takeover:
          description: The takeover of the host's HostCapacity.
          type: string
    HASetArgs:
      description: HASetArgs changes the settings of the cluster for automatic restarts.
      type: object
      additionalProperties: false
      properties:
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        network_failover:
          description: Move an HA guest whose network has had no uplink for a minute, if it has one on another host.
          type: boolean
    HASetRequest:
      description: Submits ha.set. The type of the result is HASetResult.
      x-result: HASetResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/HASetArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [ha.set]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    HASetResult:
      description: HASetResult is the result of ha.set.
      type: object
      required: [network_failover]
      properties:
        network_failover:
          type: boolean
    HAStatus:
      description: HAStatus describes how the cluster meets a lost network and the shutdown of a host.
      type: object
      required: [network_failover, hosts]
      properties:
        hosts:
          description: the live hosts, sorted by name
          type: array
          items: {$ref: '#/components/schemas/HAHost'}
        network_failover:
          type: boolean
    HandoffSide:
      description: HandoffSide is one host's record of a migration.
      type: object
      required: [host, state, steps]
      properties:
        ahead:
          description: clock offset from this host in nanoseconds, rounded to seconds
          type: integer
          format: int64
        host:
          type: string
        label:
          description: the state, for display
          type: string
        problem:
          description: why the host could not be queried
          type: string
        state:
          description: '"under way", "end not seen", "unknown", or the name of the last step'
          type: string
        steps:
          type: array
          items: {$ref: '#/components/schemas/HandoffStep'}
    HandoffStep:
      description: HandoffStep is one step of a migration.
      type: object
      required: [step, at]
      properties:
        at:
          description: by the clock of the recording host
          type: string
          format: date-time
        detail:
          type: string
        label:
          description: the step, for display
          type: string
        step:
          type: string
    HoldCounts:
      description: HoldCounts counts holds by the lock mode they want.
      type: object
      required: [exclusive, shared, ending]
      properties:
        ending:
          description: holds being released
          type: integer
          format: int64
        exclusive:
          description: holds that need an exclusive lock
          type: integer
          format: int64
        retained:
          description: exclusive holds without a user
          type: integer
          format: int64
        shared:
          description: holds that need a shared lock
          type: integer
          format: int64
    Holder:
      description: Holder is a host that holds a volume's lock.
      type: object
      required: [host, host_id, mode, state]
      properties:
        free_in:
          description: seconds until the lease of a failed host expires, if known
          type: integer
          format: int64
        host:
          description: name, or "host_id N" if the name is unknown
          type: string
        host_id:
          description: sanlock host ID
          type: integer
          format: int64
        mode:
          description: '"sh", "ex", or "off" if the volume is active without a lock'
          type: string
        state:
          description: '"live", "fail", "dead", "unknown"'
          type: string
    HookRecord:
      description: HookRecord is the journal record of a hook call.
      type: object
      required: [id, guest, uuid, op, sub_op, extra, received, duration, verdict, spooled]
      properties:
        duration:
          description: nanoseconds; 0 while it runs
          type: integer
          format: int64
        extra:
          type: string
        guest:
          type: string
        id:
          description: unique on this host
          type: integer
          format: int64
        message:
          type: string
        op:
          type: string
        received:
          type: string
          format: date-time
        spooled:
          type: boolean
        sub_op:
          type: string
        uuid:
          type: string
        verdict:
          description: '"running", "allowed", "refused", "noted", "bypassed", "gone", "interrupted"'
          type: string
    Host:
      description: Host is a lockspace member or a configured peer.
      type: object
      required: [name, host_id, vgs, state, age, exclusive, shared]
      properties:
        age:
          description: seconds since the last observed lease renewal; -1 if unknown
          type: integer
          format: int64
        daemon:
          description: absent if the daemon was not queried or did not respond
          allOf: [{$ref: '#/components/schemas/HostDaemon'}]
        drained:
          description: it is out of placement, or was when it last answered
          type: boolean
        exclusive:
          description: number of exclusive locks; -1 if unknown
          type: integer
          format: int64
        free_in:
          description: seconds until the leases of a failed host expire
          type: integer
          format: int64
        host_id:
          description: sanlock host ID
          type: integer
          format: int64
        name:
          description: '"host_id N" if the name is unknown'
          type: string
        problem:
          type: string
        self:
          type: boolean
        shared:
          description: number of shared locks; -1 if unknown
          type: integer
          format: int64
        state:
          description: 'Worst sanlock state across lockspaces: "live", "fail", "dead" (also after leaving) or "unknown". Empty if the host shares no lockspace with this one.'
          type: string
        vgs:
          description: volume groups whose lockspaces it has joined
          type: array
          items: {type: string}
    HostCapacity:
      description: HostCapacity describes the memory of a live host, and the effect of its failure.
      type: object
      required: [host, memory, free, assigned, guests, takeover]
      properties:
        assigned:
          description: bytes of the running guests
          type: integer
          format: int64
        forecast:
          description: What would become of each of its HA guests, in the order of their restarts.
          type: array
          items: {$ref: '#/components/schemas/GuestForecast'}
        free:
          description: bytes that a new guest can use, including huge pages
          type: integer
          format: int64
        guests:
          description: number of running guests
          type: integer
          format: int64
        host:
          type: string
        memory:
          description: bytes
          type: integer
          format: int64
        obstacles:
          description: Why it could not restart HA guests of other hosts that are allowed on it, whatever memory is free.
          type: array
          items: {type: string}
        problem:
          description: why the numbers are 0
          type: string
        shortfalls:
          description: the guests that would stay down or overcommit a host, and why
          type: array
          items: {type: string}
        takeover:
          description: Whether the other hosts could restart its HA guests, one of "possible", "incomplete", "no HA guests", "unknown".
          type: string
          enum: [possible, incomplete, no HA guests, unknown]
    HostCommands:
      description: HostCommands lists the unfinished and the newest commands in the journal of a host.
      type: object
      required: [host, commands]
      properties:
        commands:
          description: newest first
          type: array
          items: {$ref: '#/components/schemas/Command'}
        host:
          type: string
        problem:
          description: why they cannot be listed
          type: string
    HostDaemon:
      description: HostDaemon describes the daemon of a host.
      type: object
      required: [version, latency, clock_difference]
      properties:
        clock_difference:
          description: nanoseconds by which its clock is ahead, within half the latency
          type: integer
          format: int64
        drained:
          description: the host is out of placement
          type: boolean
        lacks:
          description: features that only a later release has
          type: array
          items: {type: string}
        latency:
          description: round-trip time in nanoseconds; 0 for this host
          type: integer
          format: int64
        version:
          type: string
    HostDrainRequest:
      description: Submits host.drain. The type of the result is HostResult.
      x-result: HostResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/DrainArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [host.drain]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    HostEvacuateRequest:
      description: Submits host.evacuate. The type of the result is HostResult.
      x-result: HostResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/EvacuateHostArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [host.evacuate]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    HostFigures:
      description: HostFigures are a sample of the state of a host. A figure that could not be read is absent.
      type: object
      required: [time]
      properties:
        available:
          description: bytes of memory
          type: integer
          format: int64
        cpu_pressure:
          description: percent of the last ten seconds in which a task has waited for a processor
          type: number
          format: double
        io_pressure:
          description: percent of them in which all tasks have waited for I/O
          type: number
          format: double
        load:
          description: the load average of one minute
          type: number
          format: double
        memory:
          description: total bytes
          type: integer
          format: int64
        memory_pressure:
          description: percent of them in which all tasks have waited for memory
          type: number
          format: double
        renewal_age:
          description: seconds since the renewal of its oldest host lease
          type: integer
          format: int64
        time:
          type: string
          format: date-time
    HostHistory:
      description: HostHistory is what the log says about a host.
      type: object
      required: [outages]
      properties:
        booted:
          description: absent if it is down, or the time is unknown
          type: string
          format: date-time
        entries:
          description: the latest, newest first
          type: array
          items: {$ref: '#/components/schemas/LogEntry'}
        host:
          type: string
        outages:
          description: the latest, newest first
          type: array
          items: {$ref: '#/components/schemas/HostOutage'}
    HostLUN:
      description: HostLUN is a LUN as one host sees it.
      type: object
      required: [host]
      properties:
        device:
          type: string
        host:
          type: string
        paths:
          type: array
          items: {$ref: '#/components/schemas/LUNPath'}
        problem:
          type: string
        size:
          description: bytes
          type: integer
          format: int64
    HostLine:
      description: HostLine is a line from the system log of a host. It is untrusted text.
      type: object
      required: [time, source, text]
      properties:
        source:
          description: such as "kernel", "sanlock", "wdmd" or "systemd"
          type: string
        text:
          type: string
        time:
          type: string
          format: date-time
    HostLoad:
      description: HostLoad is one sample of the counters of a host and its running guests.
      type: object
      required: [host]
      properties:
        counters:
          description: of the host's processors, physical disks and physical interfaces
          allOf: [{$ref: '#/components/schemas/LoadCounters'}]
        cpus:
          description: number of logical processors
          type: integer
          format: int64
        guests:
          description: by UUID; a paused guest is absent
          type: object
          additionalProperties:
            $ref: '#/components/schemas/LoadCounters'
        host:
          type: string
        memory:
          description: bytes that the host has
          type: integer
          format: int64
        memory_used:
          description: those of them that are not available to new guests
          type: integer
          format: int64
        problem:
          description: why something is missing
          type: string
        time:
          description: of the sample, by the host's clock; absent if the host did not answer
          type: string
          format: date-time
    HostOutage:
      description: HostOutage is a period in which a host was down or silent. A time is absent if it is unknown, or has not come.
      type: object
      required: [id, host, type, noticed, cause, summary]
      properties:
        began:
          description: when the host was last known to work
          type: string
          format: date-time
        boot:
          description: the ID of the boot in which it began
          type: string
        booted:
          description: when it booted again
          type: string
          format: date-time
        cause:
          description: One of "shutdown", "storage", "network", "memory", "daemon", "kernel", "watchdog", "sudden", "unknown".
          type: string
          enum: [shutdown, storage, network, memory, daemon, kernel, watchdog, sudden, unknown]
        clean:
          description: It has released its leases, or has announced its shutdown.
          type: boolean
        contact:
          description: 'The outcome of the calls to it: "answers", "no-daemon" (SSH works), "no-route" (nothing responds) or "failed".'
          type: string
        ended:
          description: when it returned, or its next outage began
          type: string
          format: date-time
        evidence:
          description: the reasons for it, which quote no line
          type: array
          items: {type: string}
        expired:
          description: when its leases were found expired
          type: string
          format: date-time
        figures:
          description: its last ones, oldest first
          type: array
          items: {$ref: '#/components/schemas/HostFigures'}
        found:
          description: what it has found after its next boot
          allOf: [{$ref: '#/components/schemas/BootFindings'}]
        guests:
          description: those that it was running, by name
          type: array
          items: {$ref: '#/components/schemas/OutageGuest'}
        host:
          type: string
        id:
          description: of its entry in the log
          type: string
        last_answer:
          description: of its daemon
          type: string
          format: date-time
        last_renewal:
          description: of its leases, as another host has observed it
          type: string
          format: date-time
        lines:
          description: its last error lines, oldest first
          type: array
          items: {$ref: '#/components/schemas/HostLine'}
        noticed:
          description: when the outage was recorded
          type: string
          format: date-time
        outlived:
          description: Its daemon has answered after the renewals had stopped.
          type: boolean
        summary:
          description: the most likely cause in words
          type: string
        type:
          description: 'of that entry: "host.failed", "host.silent" or "host.shutdown"'
          type: string
        vgs:
          description: The volume groups in which it has stopped renewing its leases.
          type: array
          items: {type: string}
    HostRemoveArgs:
      description: HostRemoveArgs retires a host that is down.
      type: object
      required: [host]
      additionalProperties: false
      properties:
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        host:
          type: string
        lose_secrets:
          description: Remove the host even if it has the only copy of a needed secret. What that secret encrypts is lost.
          type: boolean
    HostRemoveRequest:
      description: Submits host.remove. The type of the result is HostResult.
      x-result: HostResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/HostRemoveArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [host.remove]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    HostRestoreArgs:
      description: HostRestoreArgs returns a drained host to service and migrates its guests back.
      type: object
      required: [host]
      additionalProperties: false
      properties:
        auto_converge:
          description: Throttle a busy guest at once, instead of raising the downtime first.
          type: boolean
        bandwidth:
          description: MiB/s for each migration and each disk; unlimited by default.
          type: integer
          format: int64
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        host:
          type: string
        max_downtime_ms:
          description: Longest pause of a busy guest, in milliseconds; migration.max_downtime by default.
          type: integer
          format: int64
        parallel:
          description: number of simultaneous migrations, at most 64; 4 by default
          type: integer
          format: int64
    HostRestoreRequest:
      description: Submits host.restore. The type of the result is HostResult.
      x-result: HostResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/HostRestoreArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [host.restore]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    HostResult:
      description: HostResult is the result of the commands for all guests of a host or of the cluster.
      type: object
      required: [host, guests]
      properties:
        guests:
          type: array
          items: {$ref: '#/components/schemas/MigratedGuest'}
        host:
          type: string
    HostSyncArgs:
      description: HostSyncArgs gives a host the libvirt secrets, network filters and networks that it lacks.
      type: object
      required: [host]
      additionalProperties: false
      properties:
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        host:
          type: string
    HostSyncRequest:
      description: Submits host.sync. The type of the result is HostSyncResult.
      x-result: HostSyncResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/HostSyncArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [host.sync]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    HostSyncResult:
      description: HostSyncResult is the result of host.sync.
      type: object
      required: [host, changes, manual]
      properties:
        changes:
          description: human-readable, such as "defined network lan"
          type: array
          items: {type: string}
        host:
          type: string
        manual:
          description: what is left to the administrator; each is also a warning
          type: array
          items: {type: string}
    HostVerdict:
      description: HostVerdict says whether a host can run a guest.
      type: object
      required: [host, fit, reason]
      properties:
        fit:
          type: boolean
        host:
          type: string
        reason:
          description: the available memory, or why the host cannot run the guest
          type: string
    ImportArgs:
      description: ImportArgs copies a disk image to a new volume and verifies the copy.
      type: object
      required: [source, volume]
      additionalProperties: false
      properties:
        allow_external:
          description: Read the backing files, data files and extents that the image names. Only root may set it.
          type: boolean
        bandwidth:
          description: MiB/s; unlimited by default
          type: integer
          format: int64
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        format:
          description: source format, one of "raw", "qcow2", "vmdk", "vhdx"; detected by default
          type: string
          enum: [raw, qcow2, vmdk, vhdx]
        medium_of:
          description: The UUID of a guest for which the volume is a CD medium, and with which it is deleted.
          type: string
        replace:
          description: 'With template: if Volume names a template, create a volume with another name, which new guests then get under that one.'
          type: boolean
        source:
          description: absolute path of a file or block device on the executor
          type: string
        template:
          description: make the volume a template
          type: boolean
        thin:
          description: create a qcow2 volume that grows on demand
          type: boolean
        to_format:
          description: volume format, one of "raw", "qcow2"; by default raw unless the source is qcow2
          type: string
          enum: [raw, qcow2]
        volume:
          description: '"vg/lv"'
          type: string
    Incident:
      description: Incident is a change that the daemon observed but did not cause.
      type: object
      required: [at, kind, subject, text]
      properties:
        at:
          type: string
          format: date-time
        kind:
          description: such as "activated", "deactivated", "mode", "host" or "unsafe-job"
          type: string
        subject:
          description: '"vg/lv", a volume group, or a host'
          type: string
        text:
          type: string
    InsertArgs:
      description: InsertArgs copies an ISO image to a new volume, and inserts that as guest.attach does. The volume is deleted with the guest.
      type: object
      required: [guest, file]
      additionalProperties: false
      properties:
        config:
          description: change the definition; alone, not the running guest
          type: boolean
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        file:
          description: absolute path on the executor, which need not be the guest's host
          type: string
        guest:
          description: name
          type: string
        live:
          description: change the running guest; alone, only until it stops
          type: boolean
        target:
          description: the CD drive whose medium is replaced; by default the first empty one
          type: string
        vg:
          description: by default that of the guest's first disk
          type: string
    KeptImage:
      description: KeptImage is a volume or file of a deleted guest that still exists.
      type: object
      required: [volume, reason]
      properties:
        reason:
          type: string
        volume:
          description: '"vg/lv", or a path'
          type: string
    Kind:
      description: Kind classifies an error for programs. Each kind has one HTTP status and one exit code; both are stable.
      type: string
      enum: [internal, bad_request, forbidden, not_found, held, in_use, unsupported, locking, stuck, unknown, database, unreachable, out_of_scope, busy, key_reused, plan_changed, failed]
    LUN:
      description: LUN is a physical volume of a VG.
      type: object
      required: [uuid, size, used, hosts]
      properties:
        closed:
          description: no space is allocated on it
          type: boolean
        hosts:
          type: array
          items: {$ref: '#/components/schemas/HostLUN'}
        leases:
          description: it holds the VG's leases
          type: boolean
        size:
          description: bytes that the VG uses of it
          type: integer
          format: int64
        used:
          description: bytes in volumes
          type: integer
          format: int64
        uuid:
          description: of the physical volume
          type: string
        wwid:
          description: absent if the device has none
          type: string
    LUNPath:
      description: LUNPath is a path from a host to a LUN.
      type: object
      required: [device, size]
      properties:
        device:
          type: string
        size:
          description: bytes
          type: integer
          format: int64
        state:
          description: the kernel's, such as "running"
          type: string
    LimitCounter:
      description: LimitCounter is one limit of a running guest. The guest is at the limit while Used grows by about Rate in each second.
      type: object
      required: [resource, rate, used]
      properties:
        rate:
          description: allowed milliseconds of processor time, requests or bytes per second
          type: integer
          format: int64
        resource:
          description: '"cpu", "disk" or "network"'
          type: string
        used:
          description: cumulative, in the same unit
          type: integer
          format: int64
    LoadCounters:
      description: LoadCounters are cumulative. Two samples yield a rate only if they have the same host and epoch, and the counter has not decreased. A counter that could not be read is absent.
      type: object
      required: [epoch]
      properties:
        cpu:
          description: milliseconds of processor time, summed over all processors
          type: integer
          format: int64
        cpu_wait:
          description: milliseconds that they have waited for a processor, summed
          type: integer
          format: int64
        cpus:
          description: number of virtual processors
          type: integer
          format: int64
        disk:
          description: absent while a guest hangs, or is busy with another libvirt operation
          allOf: [{$ref: '#/components/schemas/Traffic'}]
        disks:
          description: by target
          type: object
          additionalProperties:
            $ref: '#/components/schemas/DiskCounters'
        epoch:
          description: changes when the counters restart or a host's devices change
          type: string
        interfaces:
          description: by MAC address
          type: object
          additionalProperties:
            $ref: '#/components/schemas/Traffic'
        limits:
          description: by a key that changes with the devices that a limit covers
          type: object
          additionalProperties:
            $ref: '#/components/schemas/LimitCounter'
        memory:
          description: resident bytes of its QEMU; not cumulative
          type: integer
          format: int64
        name:
          description: The remaining fields describe a guest.
          type: string
        network:
          description: absent for a guest without an interface that libvirt can measure
          allOf: [{$ref: '#/components/schemas/Traffic'}]
        problem:
          description: why counters are missing
          type: string
        tags:
          description: sorted
          type: array
          items: {type: string}
        time:
          description: at which this guest was read, by the host's clock
          type: string
          format: date-time
    Lock:
      description: Lock describes the holders of a volume across the cluster.
      type: object
      required: [volume, uuid, known, hosts]
      properties:
        converting:
          description: a host is changing the lock mode; repeat the query
          type: boolean
        hosts:
          description: Hosts that hold the lock or have the volume active. An empty list means free, unless `known` is "unknown".
          type: array
          items: {$ref: '#/components/schemas/LockHost'}
        known:
          description: 'source of the information: "lease", "hint", "peers" or "unknown"'
          type: string
        lv_attr:
          description: LVM attributes on this host; omitted from listings
          type: string
        problem:
          type: string
        recorded:
          description: last known holder, if the current one is unknown
          allOf: [{$ref: '#/components/schemas/RecordedHost'}]
        silent:
          description: hosts that did not respond
          type: array
          items: {type: string}
        uuid:
          description: LV uuid
          type: string
        volume:
          description: '"vg/lv"'
          type: string
    LockHost:
      description: LockHost is a host that holds a volume, or has it active.
      type: object
      required: [host, host_id, mode, state, active, open, guests]
      properties:
        active:
          description: '"yes", "no" or "unknown"'
          type: string
        free_in:
          description: seconds until the lease of a failed host expires, if known
          type: integer
          format: int64
        guests:
          description: guests that use the volume, or last used a retained one
          type: array
          items: {type: string}
        host:
          description: name, or "host_id N" if the name is unknown
          type: string
        host_id:
          description: sanlock host ID
          type: integer
          format: int64
        mode:
          description: '"sh", "ex", or "off" if the volume is active without a lock'
          type: string
        open:
          description: '"yes", "no" or "unknown"'
          type: string
        orphan:
          description: lvmlockd has exited, but the lock remains in effect
          type: boolean
        self:
          description: this is the responding host
          type: boolean
        since:
          description: when the responding host first observed this holder
          type: string
          format: date-time
        state:
          description: '"live", "fail", "dead", "unknown"'
          type: string
        use:
          description: '"guest", "operator", "retained", "command" or "ending", if known'
          type: string
    Log:
      description: Log is the newest part of the log of the cluster.
      type: object
      required: [entries, cursor]
      properties:
        cursor:
          description: As the parameter "after" of a request to the same host, it selects the entries that have arrived or changed since this answer.
          type: integer
          format: int64
        entries:
          description: newest first
          type: array
          items: {$ref: '#/components/schemas/LogEntry'}
        gaps:
          description: never in the answer to a request with "after"
          type: array
          items: {$ref: '#/components/schemas/LogGap'}
        more:
          description: further entries match
          type: boolean
    LogEntry:
      description: LogEntry is something that a person has done, or an event.
      type: object
      required: [id, time, type, host]
      properties:
        command_id:
          description: in the journal of that host
          type: integer
          format: int64
        detail:
          description: what has happened, or the outcome or the reason, abridged
          type: string
        down_seconds:
          description: The length of the outage that the event has ended, in seconds. Absent if it is unknown.
          type: integer
          format: int64
        event:
          description: it has happened, and is not in the audit log
          type: boolean
        found:
          description: What the host has found, in a host.booted. Delegates never see it.
          allOf: [{$ref: '#/components/schemas/BootFindings'}]
        guests:
          description: all that it concerns
          type: array
          items: {type: string}
        host:
          description: that has recorded it
          type: string
        hosts:
          description: The other hosts that it concerns, such as the one that has failed, or that has executed the command.
          type: array
          items: {type: string}
        id:
          description: stays the same when the entry changes, as at the end of its command
          type: string
        object:
          type: string
        origin:
          type: string
        outage:
          description: What is known about the outage, in a host.failed, host.silent or host.shutdown. Delegates never see it.
          allOf: [{$ref: '#/components/schemas/HostOutage'}]
        plan:
          type: boolean
        repeats:
          description: The number of events or refusals of a flood for which the entry stands. It describes the last of them.
          type: integer
          format: int64
        result:
          description: one of "running", "succeeded", "failed", "refused", "unknown"
          type: string
          enum: [running, succeeded, failed, refused, unknown]
        time:
          type: string
          format: date-time
        type:
          description: What a person has done, as the command of an AuditEntry, or the type of an event, such as "guest.crashed" or "host.failed".
          type: string
        user:
          description: The following fields are those of AuditEntry, and absent in an event.
          type: string
        uuids:
          description: The UUIDs of those guests by name, as far as they could be found.
          type: object
          additionalProperties:
            type: string
    LogGap:
      description: LogGap is a part of the log that may be missing.
      type: object
      required: [host, problem]
      properties:
        host:
          description: whose entries it concerns
          type: string
        problem:
          type: string
        since:
          description: absent if all of them may be missing
          type: string
          format: date-time
    MailSettings:
      description: MailSettings describe the delivery through an SMTP server.
      type: object
      required: [server, from, to]
      properties:
        from:
          type: string
        password:
          description: never returned
          type: string
        security:
          description: one of "starttls", "tls", "none"; the first by default
          type: string
          enum: [starttls, tls, none]
        server:
          description: HOST or HOST:PORT; the default port is 587, 465 or 25, by security
          type: string
        to:
          type: array
          items: {type: string}
        user:
          type: string
    MetadataCopy:
      description: MetadataCopy is a version of a volume group's metadata.
      type: object
      required: [host, source, uuid, seqno, written]
      properties:
        chosen:
          type: boolean
        host:
          type: string
        seqno:
          description: LVM raises it with each change
          type: integer
          format: int64
        source:
          description: a file or a device
          type: string
        uuid:
          description: of the VG
          type: string
        written:
          type: string
          format: date-time
    MigrateArgs:
      description: MigrateArgs migrates a guest from the executor to another host.
      type: object
      required: [guest]
      additionalProperties: false
      properties:
        auto_converge:
          description: Throttle a busy guest at once, instead of raising the downtime first.
          type: boolean
        bandwidth:
          description: MiB/s for each migration and each disk; unlimited by default.
          type: integer
          format: int64
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        guest:
          description: name
          type: string
        max_downtime_ms:
          description: Longest pause of a busy guest, in milliseconds; migration.max_downtime by default.
          type: integer
          format: int64
        offline:
          description: migrate the definition of a guest that is shut off
          type: boolean
        persistent:
          description: define the guest on the destination
          type: boolean
        to:
          description: destination host; by default the most suitable one
          type: string
        undefine_source:
          description: undefine the guest on the source
          type: boolean
        uri:
          description: libvirt URI of the destination; qemu+ssh://HOST/system by default
          type: string
        with:
          description: Members of its keep-together group that the caller migrates too. The migration is refused if it leaves the others.
          type: array
          items: {type: string}
    MigratedGuest:
      description: MigratedGuest is a guest that has changed its host. One that was started has no `from`, and one that was stopped no `to`.
      type: object
      required: [guest, from, to]
      properties:
        downtime_ms:
          description: Duration and Downtime describe a live migration, in milliseconds. They are absent if libvirt has not reported them. milliseconds
          type: integer
          format: int64
        duration_ms:
          description: Duration and Downtime describe a live migration, in milliseconds. They are absent if libvirt has not reported them.
          type: integer
          format: int64
        from:
          type: string
        guest:
          type: string
        to:
          type: string
    Migration:
      description: Migration is one live migration attempt, as recorded by both hosts.
      type: object
      required: [attempt, source, destination]
      properties:
        attempt:
          description: identifier shared by both hosts
          type: string
        destination:
          $ref: '#/components/schemas/HandoffSide'
        source:
          $ref: '#/components/schemas/HandoffSide'
        summary:
          description: the result, for display
          type: string
    MissedHost:
      description: MissedHost is a host that has not received a change.
      type: object
      required: [host, problem]
      properties:
        host:
          type: string
        problem:
          type: string
        since:
          description: 'Only in an AuditLog: the time from which its entries may be missing. Absent if all may be.'
          type: string
          format: date-time
    MoveArgs:
      description: MoveArgs moves a volume to another volume group, host or storage pool.
      type: object
      required: [volume]
      additionalProperties: false
      properties:
        bandwidth:
          description: MiB/s; unlimited by default
          type: integer
          format: int64
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        format:
          description: new format, one of "raw", "qcow2"; unchanged by default
          type: string
          enum: [raw, qcow2]
        from_format:
          description: current format if no guest declares it, one of "raw", "qcow2"
          type: string
          enum: [raw, qcow2]
        name:
          description: name of the new logical volume; unchanged by default
          type: string
        thin:
          description: create a thin volume; by default only for a thin source
          type: boolean
        to_host:
          description: transfer the lock to this host
          type: string
        to_pool:
          description: refer to the volume through this libvirt storage pool
          type: string
        to_vg:
          description: copy the data to this volume group and update the guest
          type: string
        volume:
          description: '"vg/lv"'
          type: string
    MoveResult:
      description: MoveResult is the result of guest.migrate, guest.move and volume.move.
      type: object
      properties:
        disks:
          type: array
          items: {$ref: '#/components/schemas/MovedDisk'}
        downtime_ms:
          description: Duration and Downtime describe a live migration, in milliseconds. They are absent if libvirt has not reported them. milliseconds
          type: integer
          format: int64
        duration_ms:
          description: Duration and Downtime describe a live migration, in milliseconds. They are absent if libvirt has not reported them.
          type: integer
          format: int64
        guest:
          type: string
        host:
          description: Host is the new host of the guest or lock. It is absent if only data has moved.
          type: string
    MovedDisk:
      description: MovedDisk is a disk whose data was copied.
      type: object
      required: [from, to, format]
      properties:
        format:
          type: string
        from:
          description: '"vg/lv", or the path of a file'
          type: string
        target:
          description: '"vda"'
          type: string
        to:
          type: string
    NewGuestDisk:
      description: NewGuestDisk is a volume that was created for a new guest.
      type: object
      required: [target, volume, format, size]
      properties:
        format:
          type: string
        from:
          description: the file or template
          type: string
        size:
          description: as the guest sees it, in bytes
          type: integer
          format: int64
        target:
          description: such as "vda"
          type: string
        volume:
          description: '"vg/lv"'
          type: string
    NewGuestResult:
      description: NewGuestResult is the result of the commands that create a guest.
      type: object
      required: [guest, uuid, host, registered, disks]
      properties:
        disks:
          type: array
          items: {$ref: '#/components/schemas/NewGuestDisk'}
        dropped:
          type: array
          items: {type: string}
        guest:
          type: string
        host:
          description: host that has defined the guest
          type: string
        registered:
          description: false if the volume group does not use sanlock
          type: boolean
        replaced:
          description: 'Of an imported guest: the devices that have another model now, and what it no longer has.'
          type: array
          items: {type: string}
        uuid:
          type: string
    NotifyNameRequest:
      description: NotifyNameRequest names a notification target.
      type: object
      required: [name]
      additionalProperties: false
      properties:
        name:
          type: string
    NotifySetRequest:
      description: NotifySetRequest creates a notification target, or replaces all settings of the one with that name. It needs either mail or webhook.
      type: object
      required: [name]
      additionalProperties: false
      properties:
        ca:
          description: Certificates in PEM form that are trusted in addition to those of the system.
          type: string
        heartbeat_seconds:
          description: Seconds without a message after which a heartbeat is sent; at least 60, or absent for none.
          type: integer
          format: int64
        mail:
          $ref: '#/components/schemas/MailSettings'
        name:
          type: string
        webhook:
          $ref: '#/components/schemas/WebhookSettings'
    NotifyTarget:
      description: NotifyTarget is a notification target without its secrets, and the state of its deliveries.
      type: object
      required: [name, type]
      properties:
        ca:
          description: certificates in PEM form
          type: string
        heartbeat_seconds:
          description: seconds
          type: integer
          format: int64
        last_sender:
          description: the host that made it
          type: string
        last_sent:
          description: time of the last delivery, other than a test
          type: string
          format: date-time
        mail:
          $ref: '#/components/schemas/MailSettings'
        name:
          type: string
        problem:
          description: why deliveries fail
          type: string
        type:
          description: one of "mail", "webhook"
          type: string
          enum: [mail, webhook]
        webhook:
          $ref: '#/components/schemas/WebhookSettings'
    NotifyTest:
      description: NotifyTest is the outcome of the test message of one host.
      type: object
      required: [host]
      properties:
        host:
          type: string
        problem:
          description: absent if the target accepted the message
          type: string
    OmittedDisk:
      description: OmittedDisk is a disk of a guest that a backup does not contain.
      type: object
      required: [target, reason]
      properties:
        reason:
          description: one of "excluded", "shareable", "read-only", "transient", "passthrough LUN"
          type: string
          enum: [excluded, shareable, read-only, transient, passthrough LUN]
        target:
          type: string
    OutageGuest:
      description: OutageGuest is a guest that a host was running when its outage began. Only /v1/hosts/history has the fields after the UUID.
      type: object
      required: [name]
      properties:
        crashed:
          type: boolean
        down_seconds:
          description: absent if it is unknown
          type: integer
          format: int64
        fate:
          description: '"unknown", "survived", "down", "restarted", "started" or "moved"'
          type: string
        name:
          type: string
        "on":
          description: the host on which it ran next
          type: string
        time:
          description: since when it ran there
          type: string
          format: date-time
        uuid:
          type: string
    PVMoveArgs:
      description: PVMoveArgs is a step of vg.reduce. It moves the extents of a volume off a LUN.
      type: object
      required: [volume, pv]
      additionalProperties: false
      properties:
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        pv:
          description: UUID of the physical volume
          type: string
        volume:
          description: '"vg/lv"'
          type: string
    PauseArgs:
      description: PauseArgs pauses or resumes a guest, wherever it runs. A guest that is already in that state stays as it is.
      type: object
      required: [guest]
      additionalProperties: false
      properties:
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        guest:
          description: name
          type: string
    PauseResult:
      description: PauseResult is the result of guest.pause and guest.resume.
      type: object
      required: [guest, host]
      properties:
        guest:
          type: string
        host:
          type: string
    Peer:
      description: Peer is another host.
      type: object
      required: [name, url, from]
      properties:
        from:
          description: 'how it is known: "config" or "sanlock"'
          type: string
        name:
          type: string
        url:
          description: see ParseTarget
          type: string
    Peers:
      description: Peers answers RoutePeers.
      type: object
      required: [host, ssh_dir, connect_timeout, call_timeout, discover, peers]
      properties:
        call_timeout:
          description: ConnectTimeout and CallTimeout are the daemon's, in nanoseconds.
          type: integer
          format: int64
        connect_timeout:
          description: ConnectTimeout and CallTimeout are the daemon's, in nanoseconds.
          type: integer
          format: int64
        discover:
          description: a host that is not listed is reached by its name
          type: boolean
        host:
          description: this host's name among its peers
          type: string
        known:
          description: Known are the other hosts, including those that are down, as of the last time that the lockspaces could be read.
          type: array
          items: {type: string}
        peers:
          type: array
          items: {$ref: '#/components/schemas/Peer'}
        problem:
          description: Problem is set if the hosts of the lockspace could not be listed.
          type: string
        ssh_dir:
          description: directory of the key and the known hosts, see virtlvm.toml(5)
          type: string
    PlacementRules:
      description: PlacementRules say where a registered guest may run.
      type: object
      properties:
        apart:
          description: its keep-apart group, whose members run on different hosts where possible
          type: string
        hosts:
          description: its allowed hosts, sorted; absent means all
          type: array
          items: {type: string}
        together:
          description: its keep-together group, whose members run on one host where possible
          type: string
    PlannedBackup:
      description: PlannedBackup is what backup.prune would do with one backup.
      type: object
      required: [id, keep]
      properties:
        created:
          type: string
          format: date-time
        id:
          type: string
        keep:
          type: boolean
        policy:
          description: that created it
          type: string
        reason:
          description: why it is kept
          type: string
    PlannedChange:
      description: PlannedChange is a property of an object that a command would change.
      type: object
      required: [object, property]
      properties:
        detail:
          description: figures that can drift, such as a size or an age; the digest ignores them
          type: string
        from:
          description: absent if it is new
          type: string
        id:
          description: tells the object from a later one with its name; absent for a new one
          type: string
        object:
          description: such as "guest vm1" or "volume vg/lv"
          type: string
        property:
          description: such as "memory" or "disk vdb"
          type: string
        to:
          description: absent if it is removed
          type: string
    PlannedGuest:
      description: PlannedGuest is what a command would do with one guest.
      type: object
      required: [guest, reason]
      properties:
        from:
          description: the host that runs it now
          type: string
        guest:
          type: string
        hosts:
          description: the hosts that were considered
          type: array
          items: {$ref: '#/components/schemas/HostVerdict'}
        reason:
          type: string
        to:
          description: the host that would run it; absent if it stops or cannot move
          type: string
    PlannedLoss:
      description: PlannedLoss is something that a command would destroy or discard.
      type: object
      required: [object, what]
      properties:
        detail:
          description: figures that can drift, such as a size or an age; the digest ignores them
          type: string
        id:
          description: tells the object from a later one with its name
          type: string
        object:
          description: such as "guest vm1" or "volume vg/lv"
          type: string
        what:
          description: what is lost of it, such as "all its data"
          type: string
    PlannedStop:
      description: PlannedStop is a running guest that a plan assumes to have stopped. The digest ignores it.
      type: object
      required: [guest, note, remedy]
      properties:
        guest:
          type: string
        note:
          description: says so, and is also the first of the plan's notes
          type: string
        remedy:
          description: stops the guest
          allOf: [{$ref: '#/components/schemas/Remedy'}]
    PlannedVolume:
      description: PlannedVolume is what a command would do with one volume.
      type: object
      required: [volume, tier, to, bytes, reason]
      properties:
        bytes:
          description: bytes to copy
          type: integer
          format: int64
        disk:
          description: target device, such as "vda"
          type: string
        guest:
          type: string
        reason:
          description: why this tier applies
          type: string
        tier:
          description: '"stays", "transfer" (lock), "lightweight" (definition), "full" (data copy) or "delete"'
          type: string
        to:
          description: volume, file, host or pool
          type: string
        volume:
          description: '"vg/lv", or the path of a file'
          type: string
    PolicySpace:
      description: PolicySpace is the part of one policy in a BackupSpace.
      type: object
      required: [policy, used, next_run]
      properties:
        next_run:
          description: the estimated bytes that a run adds, before its prune
          type: integer
          format: int64
        policy:
          type: string
        used:
          description: bytes
          type: integer
          format: int64
    ProcessHoldRequest:
      description: ProcessHoldRequest selects the volumes to hold, with their backing chains, until the calling process exits.
      type: object
      required: [program]
      additionalProperties: false
      properties:
        format:
          description: of the volumes whose format is unknown, one of "raw", "qcow2"
          type: string
          enum: [raw, qcow2]
        guest:
          description: name of a stopped guest that is defined on this host
          type: string
        program:
          description: name of the process in messages
          type: string
        shared:
          description: the process only reads
          type: boolean
        volumes:
          description: '"vg/lv"'
          type: array
          items: {type: string}
    ProcessRelease:
      description: ProcessRelease reports the volumes of a process that could not be released.
      type: object
      properties:
        remaining:
          description: one explanation per volume
          type: array
          items: {type: string}
    ProcessReleaseRequest:
      description: ProcessReleaseRequest names a process that has exited.
      type: object
      required: [pid]
      additionalProperties: false
      properties:
        pid:
          description: process ID
          type: integer
          format: int64
    Progress:
      description: Progress is the progress of the current phase of a running command. Within a phase, done/total never falls.
      type: object
      required: [done]
      properties:
        at:
          description: time of the measurement
          type: string
          format: date-time
        done:
          description: bytes
          type: integer
          format: int64
        left:
          description: estimated seconds to the end of the phase; absent if unknown
          type: integer
          format: int64
        moved:
          description: when the command last advanced
          type: string
          format: date-time
        phase:
          description: current activity, or what the command waits for
          type: string
        speed:
          description: bytes per second; absent if unknown
          type: integer
          format: int64
        total:
          description: bytes; absent if unknown
          type: integer
          format: int64
    PruneArgs:
      description: PruneArgs deletes the leftovers of moves, restores and commits that nothing needs.
      type: object
      additionalProperties: false
      properties:
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        guest:
          description: only those of the guest with this name
          type: string
        vg:
          description: only those in this VG
          type: string
        volumes:
          description: Only those among these volumes, "vg/lv". They are deleted even if no other volume has their disk.
          type: array
          items: {type: string}
    PruneResult:
      description: PruneResult is the result of volume.prune.
      type: object
      required: [freed]
      properties:
        deleted:
          description: '"vg/lv"'
          type: array
          items: {type: string}
        freed:
          description: bytes
          type: integer
          format: int64
        kept:
          description: the leftovers that may still be needed
          type: array
          items: {$ref: '#/components/schemas/KeptImage'}
    RecordedHost:
      description: RecordedHost is the last observed holder of a volume.
      type: object
      required: [host, mode, at]
      properties:
        at:
          description: time of the first such observation
          type: string
          format: date-time
        host:
          description: empty if there was no holder or more than one
          type: string
        mode:
          type: string
    RecoveryStep:
      description: RecoveryStep must have succeeded on all its hosts before the next one begins.
      type: object
      required: [text, hosts]
      properties:
        commands:
          description: for root's shell; stop at the first that fails
          type: array
          items: {type: string}
        hosts:
          type: array
          items: {type: string}
        text:
          type: string
    RegisterArgs:
      description: RegisterArgs selects a guest.
      type: object
      required: [guest]
      additionalProperties: false
      properties:
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        guest:
          type: string
        renew:
          description: Renew lets guest.register replace a record that no host can read. The other command types ignore it.
          type: boolean
    RegisterResult:
      description: RegisterResult is the result of the commands that change a registration.
      type: object
      required: [guest, uuid, registered]
      properties:
        guest:
          type: string
        registered:
          type: boolean
        uuid:
          type: string
    RelocateArgs:
      description: RelocateArgs is a step of vg.evacuate, vg.reduce and volume.compact. It copies the selected images of a guest or a volume, and all images above them, and switches to the copies.
      type: object
      additionalProperties: false
      properties:
        bandwidth:
          description: MiB/s per volume; unlimited by default
          type: integer
          format: int64
        compact:
          description: make the copies of disks thin, and as small as possible
          type: boolean
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        from_vg:
          description: selects the images in this VG
          type: string
        guest:
          type: string
        to_vg:
          description: by default, a copy is in the VG of its original
          type: string
        volume:
          description: '"vg/lv", instead of a guest'
          type: string
        volumes:
          description: selects these images
          type: array
          items: {type: string}
    Remedy:
      description: 'Remedy is a command that a message advises. virtlvm has built it: a name or a program''s output that looks like a command is never one.'
      type: object
      required: [line]
      properties:
        argv:
          description: Argv is the program and its arguments, unquoted. It is absent if the line needs a shell.
          type: array
          items: {type: string}
        host:
          description: the host on which it must run, if that matters; only the line has the call of ssh
          type: string
        line:
          description: for a shell, as the message has it between single quotes
          type: string
        placeholders:
          description: Placeholders are the arguments that the user must replace, such as "HOST".
          type: array
          items: {type: string}
    Repair:
      description: Repair is a safe corrective command that a check offers.
      type: object
      required: [id, argv]
      properties:
        argv:
          type: array
          items: {type: string}
        id:
          description: such as "lvm.autoactivation:vg_san"
          type: string
    RepairRequest:
      description: RepairRequest selects a repair. The daemon repeats the check first and returns not_found if the repair is no longer needed.
      type: object
      required: [id]
      additionalProperties: false
      properties:
        id:
          type: string
    Replication:
      description: Replication is the result of a change to a setting that every host stores.
      type: object
      required: [hosts]
      properties:
        hosts:
          description: the hosts that have stored the change
          type: array
          items: {type: string}
        missed:
          description: the others, which receive it when they can be reached
          type: array
          items: {$ref: '#/components/schemas/MissedHost'}
        warnings:
          description: Warnings describe what the change puts at risk.
          type: array
          items: {type: string}
    ReportPart:
      description: ReportPart is a file of a bug report, or the list of a host's files.
      type: object
      properties:
        content:
          description: text, compressed with gzip
          type: string
          format: byte
        files:
          type: array
          items: {type: string}
    ReportRequest:
      description: ReportRequest asks a host for one file of a bug report.
      type: object
      additionalProperties: false
      properties:
        file:
          description: without it, the response lists the files
          type: string
        host:
          description: this host by default
          type: string
    RequestCounters:
      description: RequestCounters count the requests of one direction.
      type: object
      required: [requests, bytes, time]
      properties:
        bytes:
          description: the bytes that they have transferred
          type: integer
          format: int64
        requests:
          description: completed requests
          type: integer
          format: int64
        time:
          description: microseconds that they have taken, including the wait for a limit
          type: integer
          format: int64
    ResetStateArgs:
      description: ResetStateArgs deletes the UEFI variables or the TPM state of a stopped guest. At least one must be selected.
      type: object
      required: [guest]
      additionalProperties: false
      properties:
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        guest:
          description: name
          type: string
        nvram:
          description: reset the UEFI variables
          type: boolean
        tpm:
          description: reset the emulated TPM
          type: boolean
    ResetStateResult:
      description: ResetStateResult is the result of guest.reset-state.
      type: object
      required: [guest, uuid]
      properties:
        guest:
          type: string
        not_reached:
          description: Hosts that were not reached. They reset a registered guest when they return, and keep the state of any other.
          type: array
          items: {type: string}
        uuid:
          type: string
    ResizeArgs:
      description: ResizeArgs resizes a volume, which a running guest may be using.
      type: object
      required: [volume, size]
      additionalProperties: false
      properties:
        add:
          description: add `size` to the current size
          type: boolean
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        format:
          description: current format, one of "raw", "qcow2"; by default the recorded format
          type: string
          enum: [raw, qcow2]
        no_zero:
          description: do not zero the new space; a guest can then read data of deleted volumes
          type: boolean
        shrink:
          description: allow a smaller size; data beyond it is lost
          type: boolean
        size:
          description: new virtual size in bytes
          type: integer
          format: int64
        subtract:
          description: Subtract `size` from the current size; requires `shrink`.
          type: boolean
        volume:
          description: '"vg/lv"'
          type: string
        zero:
          description: zero the new space of a raw volume, which is the default
          type: boolean
    ResolveEditArgs:
      description: ResolveEditArgs ends a conflict between edits of a definition, or gives all hosts one host's disks of an unregistered guest.
      type: object
      required: [guest, keep]
      additionalProperties: false
      properties:
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        guest:
          type: string
        keep:
          description: the host whose edit to keep, or "stored"
          type: string
    ResolveRequest:
      description: ResolveRequest sets the outcome of a command that virtlvm could not determine.
      type: object
      required: [as, why]
      additionalProperties: false
      properties:
        as:
          description: one of "completed", "failed"
          type: string
          enum: [completed, failed]
        why:
          description: reason, recorded in the journal
          type: string
    RollbackArgs:
      description: RollbackArgs reverts a guest as snapshot.revert does. It can also stop the guest, keep its present state, and start it.
      type: object
      required: [guest]
      additionalProperties: false
      properties:
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        force:
          description: power off a running guest first
          type: boolean
        guest:
          type: string
        keep_as:
          description: first take a snapshot with this name
          type: string
        name:
          description: by default the current snapshot
          type: string
        start:
          description: shut down a running guest first, and start the guest afterwards
          type: boolean
        timeout:
          description: seconds to wait for the shutdown; 300 by default
          type: integer
          format: int64
    ScheduledBackup:
      description: ScheduledBackup identifies a run of a policy. If the directory has its backup already, that is the result.
      type: object
      required: [policy, due, uuid]
      properties:
        due:
          type: string
          format: date-time
        mount:
          description: mount point that the directory must be on
          type: string
        policy:
          type: string
        uuid:
          description: of the guest
          type: string
    Schedules:
      description: Schedules are the calendar events of a policy.
      type: object
      required: [schedule, verify]
      properties:
        schedule:
          type: string
        test:
          type: string
        verify:
          type: string
    SeedAddresses:
      description: SeedAddresses is what the cloud-init seed of a guest gives to one interface.
      type: object
      required: [mac]
      properties:
        dns:
          description: addresses of name servers; by default those of the executor, unless DHCP is used
          type: array
          items: {type: string}
        gateways:
          description: at most one for IPv4 and one for IPv6
          type: array
          items: {type: string}
        ips:
          description: Addresses such as "192.0.2.10/24" and "2001:db8::10/64", or "dhcp" for IPv4. The n-th of each family is that of the n-th interface.
          type: array
          items: {type: string}
        mac:
          type: string
    SelftestArgs:
      description: SelftestArgs starts a self-test.
      type: object
      additionalProperties: false
      properties:
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        vg:
          description: volume group of the temporary guest; by default the first shared one
          type: string
    SelftestResult:
      description: SelftestResult is the state of a self-test. The command fails unless it has passed.
      type: object
      required: [version, host, command, guest, started, passed, steps]
      properties:
        command:
          description: ID on that host
          type: integer
          format: int64
        finished:
          type: string
          format: date-time
        guest:
          type: string
        host:
          type: string
        passed:
          type: boolean
        started:
          type: string
          format: date-time
        steps:
          description: those that have ended. After a failure, only the clean-up follows.
          type: array
          items: {$ref: '#/components/schemas/SelftestStep'}
        version:
          description: of this format
          type: integer
          format: int64
    SelftestStep:
      description: SelftestStep is one step of a self-test.
      type: object
      required: [name, state, seconds]
      properties:
        detail:
          type: string
        name:
          type: string
        seconds:
          description: duration in seconds
          type: number
          format: double
        state:
          description: one of "PASS", "FAIL", "SKIP"
          type: string
          enum: [PASS, FAIL, SKIP]
    ShutdownArgs:
      description: ShutdownArgs stops all guests of all hosts, the lowest priority first.
      type: object
      additionalProperties: false
      properties:
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        force:
          description: power off a guest that has not shut down by then
          type: boolean
        timeout:
          description: seconds to wait for each guest; 300 by default
          type: integer
          format: int64
    Silence:
      description: Silence keeps an alarm out of notifications and of the exit code of `virtlvm alarm list`.
      type: object
      required: [key, until]
      properties:
        key:
          type: string
        until:
          type: string
          format: date-time
    SilenceRequest:
      description: SilenceRequest silences an alarm on all hosts. The alarm need not be raised yet.
      type: object
      required: [key, seconds]
      additionalProperties: false
      properties:
        key:
          type: string
        seconds:
          description: duration in seconds, at most 366 days
          type: integer
          format: int64
    SnapshotArgs:
      description: SnapshotArgs creates a full point-in-time copy of a volume, which a running guest may be using.
      type: object
      required: [volume, to]
      additionalProperties: false
      properties:
        bandwidth:
          description: MiB/s, if no guest is using the volume; unlimited by default
          type: integer
          format: int64
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        format:
          description: source format, one of "raw", "qcow2"; by default the recorded format
          type: string
          enum: [raw, qcow2]
        to:
          description: a new volume ("vg/lv"), or the absolute path of a new file on the executor
          type: string
        to_format:
          description: destination format, one of "raw", "qcow2"; by default that of the source
          type: string
          enum: [raw, qcow2]
        volume:
          description: '"vg/lv"'
          type: string
    SnapshotCreateArgs:
      description: SnapshotCreateArgs captures the disks, definition, NVRAM and TPM state of a guest.
      type: object
      required: [guest]
      additionalProperties: false
      properties:
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        description:
          type: string
        expires_in:
          description: seconds after which it is deleted; by default it stays
          type: integer
          format: int64
        guest:
          type: string
        name:
          description: by default the time in UTC
          type: string
    SnapshotCreateRequest:
      description: Submits snapshot.create. The type of the result is GuestSnapshotResult.
      x-result: GuestSnapshotResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/SnapshotCreateArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [snapshot.create]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    SnapshotDeleteArgs:
      description: SnapshotDeleteArgs deletes a snapshot of a guest.
      type: object
      required: [guest]
      additionalProperties: false
      properties:
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        created:
          description: Created is for a snapshot that was selected by its age. It refuses one from another time, and one that contains a disk which the guest no longer has.
          type: string
          format: date-time
        expired:
          description: Expired refuses a snapshot that has not expired, or that contains a disk which the guest no longer has.
          type: boolean
        guest:
          type: string
        name:
          description: required
          type: string
    SnapshotDeleteRequest:
      description: Submits snapshot.delete. The type of the result is GuestSnapshotResult.
      x-result: GuestSnapshotResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/SnapshotDeleteArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [snapshot.delete]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    SnapshotDisk:
      description: SnapshotDisk is the frozen layer of one disk.
      type: object
      required: [target, volume]
      properties:
        target:
          description: '"vda"'
          type: string
        volume:
          description: '"vg/lv"'
          type: string
    SnapshotPruneArgs:
      description: SnapshotPruneArgs deletes the old snapshots of a guest. One stays, with a warning, if it expires later, or contains a disk which the guest no longer has.
      type: object
      required: [guest, older_than]
      additionalProperties: false
      properties:
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        guest:
          type: string
        older_than:
          description: seconds
          type: integer
          format: int64
    SnapshotPruneRequest:
      description: Submits snapshot.prune. The type of the result is SnapshotPruneResult.
      x-result: SnapshotPruneResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/SnapshotPruneArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [snapshot.prune]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    SnapshotPruneResult:
      description: SnapshotPruneResult is the result of snapshot.prune.
      type: object
      required: [guest, deleted]
      properties:
        deleted:
          description: names, oldest first
          type: array
          items: {type: string}
        guest:
          type: string
    SnapshotRepairArgs:
      description: SnapshotRepairArgs settles an interrupted snapshot command, and points a guest's definitions at its current layers.
      type: object
      required: [guest]
      additionalProperties: false
      properties:
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        guest:
          type: string
    SnapshotRepairRequest:
      description: Submits snapshot.repair. The type of the result is GuestSnapshotResult.
      x-result: GuestSnapshotResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/SnapshotRepairArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [snapshot.repair]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    SnapshotResult:
      description: SnapshotResult is the result of volume.snapshot.
      type: object
      required: [volume, to, frozen]
      properties:
        frozen:
          description: Frozen is set if the guest agent is known to have frozen the file systems.
          type: boolean
        guest:
          description: the guest that was running with the volume
          type: string
        host:
          description: has the file, if that is not the host that was asked
          type: string
        to:
          description: '"vg/lv" or a file'
          type: string
        volume:
          type: string
    SnapshotRevertRequest:
      description: Submits snapshot.revert. The type of the result is GuestSnapshotResult.
      x-result: GuestSnapshotResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/GuestSnapshotArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [snapshot.revert]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    SnapshotRollbackRequest:
      description: Submits snapshot.rollback. The type of the result is GuestSnapshotResult.
      x-result: GuestSnapshotResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/RollbackArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [snapshot.rollback]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    SpaceGain:
      description: SpaceGain is one way to free space.
      type: object
      required: [kind, bytes, what, command]
      properties:
        bytes:
          description: bytes, estimated; for snapshots, an upper bound
          type: integer
          format: int64
        command:
          description: the command line that frees the space, or lists the snapshots
          type: string
        guest:
          type: string
        kind:
          description: One of "prune", "compact", "snapshots", "delete". The first two lose no current data.
          type: string
          enum: [prune, compact, snapshots, delete]
        volume:
          description: '"vg/lv", for "compact" and "delete"'
          type: string
        what:
          description: in words
          type: string
    SpoolSummary:
      description: SpoolSummary counts hook events waiting on disk.
      type: object
      required: [waiting, broken]
      properties:
        broken:
          description: unreadable
          type: integer
          format: int64
        waiting:
          description: not yet processed
          type: integer
          format: int64
    StaleHint:
      description: StaleHint is a recorded holder that a later observation contradicted.
      type: object
      required: [volume, was, host, mode, at]
      properties:
        at:
          type: string
          format: date-time
        host:
          description: observed holder; empty if there is none or more than one
          type: string
        mode:
          type: string
        volume:
          type: string
        was:
          description: 'recorded: "kvm-a(ex)", "nobody"'
          type: string
    StartArgs:
      description: StartArgs starts a guest that is not running on any host.
      type: object
      required: [guest]
      additionalProperties: false
      properties:
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        discard_saved:
          description: Boot the guest even if it has a managed-save image, whose memory is lost.
          type: boolean
        guest:
          description: name
          type: string
        "on":
          description: host; by default the suitable host with the most available memory
          type: string
    StartResult:
      description: StartResult is the result of guest.start.
      type: object
      required: [guest, host]
      properties:
        guest:
          type: string
        host:
          type: string
        hosts:
          description: the hosts that were considered
          type: array
          items: {$ref: '#/components/schemas/HostVerdict'}
    Status:
      description: Status summarizes the state of this host.
      type: object
      required: [host, boot_id, version, started, ready, break_glass, database, lockd, vgs, guests, holds, pending, problems, spool, commands]
      properties:
        alarms:
          description: the problems, and what the other fields imply
          type: array
          items: {$ref: '#/components/schemas/Alarm'}
        boot_id:
          type: string
        break_glass:
          description: guests start unprotected
          type: boolean
        commands:
          $ref: '#/components/schemas/CommandSummary'
        database:
          description: '"ok", or a description of the journal''s fault'
          type: string
        drained:
          description: the host is out of placement
          type: boolean
        events:
          description: the last 20 of a week in the log, newest first
          type: array
          items: {$ref: '#/components/schemas/Incident'}
        events_withheld:
          description: The number of events that are left out, because only root and the group virtlvm may read them.
          type: integer
          format: int64
        guests:
          description: number of running guests
          type: integer
          format: int64
        holds:
          description: holds on this host by mode
          allOf: [{$ref: '#/components/schemas/HoldCounts'}]
        host:
          type: string
        lockd:
          description: '"ok", or a description of the fault in lvmlockd or sanlock'
          type: string
        pending:
          description: volumes not in their wanted mode
          type: array
          items: {$ref: '#/components/schemas/Unwanted'}
        problems:
          description: conditions that need attention
          type: array
          items: {type: string}
        ready:
          description: the first reconciliation pass has finished
          type: boolean
        spool:
          $ref: '#/components/schemas/SpoolSummary'
        started:
          description: when the daemon started
          type: string
          format: date-time
        version:
          $ref: '#/components/schemas/Version'
        vgs:
          type: array
          items: {$ref: '#/components/schemas/VG'}
    StopArgs:
      description: StopArgs stops a guest, wherever it runs.
      type: object
      required: [guest]
      additionalProperties: false
      properties:
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        force:
          description: power the guest off instead of asking it to shut down
          type: boolean
        guest:
          description: name
          type: string
        timeout:
          description: seconds to wait for the shutdown, after which the command fails; 300 by default
          type: integer
          format: int64
    StopResult:
      description: StopResult is the result of guest.stop.
      type: object
      required: [guest]
      properties:
        guest:
          type: string
        host:
          description: where it ran; absent if it was not running
          type: string
    TemplateArgs:
      description: TemplateArgs marks a volume as a template, which no guest can lock exclusively.
      type: object
      required: [volume]
      additionalProperties: false
      properties:
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        format:
          description: format to record if nothing declares it, one of "raw", "qcow2"
          type: string
          enum: [raw, qcow2]
        undo:
          description: turn a template without dependents into an ordinary volume
          type: boolean
        volume:
          description: '"vg/lv"'
          type: string
    TemplateResult:
      description: TemplateResult is the result of volume.template.
      type: object
      required: [volume, template]
      properties:
        template:
          type: boolean
        volume:
          description: '"vg/lv"'
          type: string
    Traffic:
      description: Traffic counts the data that a host or guest has transferred.
      type: object
      required: [in, out]
      properties:
        in:
          description: bytes read or received
          type: integer
          format: int64
        out:
          description: bytes written or sent
          type: integer
          format: int64
    Transfer:
      description: Transfer is the result for one volume.
      type: object
      required: [volume, moved]
      properties:
        error:
          $ref: '#/components/schemas/Error'
        from:
          description: previous holder, if any
          type: string
        moved:
          description: false without an error if the destination already held it
          type: boolean
        volume:
          type: string
    TransferRequest:
      description: TransferRequest moves the locks of volumes to a host.
      type: object
      required: [to]
      additionalProperties: false
      properties:
        guest:
          description: alternatively, all volumes held for this guest
          type: string
        to:
          description: destination host
          type: string
        volumes:
          description: '"vg/lv"'
          type: array
          items: {type: string}
        wait:
          description: wait for the leases of unreachable holders to expire
          type: boolean
    TransferResult:
      description: TransferResult reports each volume of a transfer, including those that failed.
      type: object
      required: [to, command, volumes]
      properties:
        command:
          description: ID of the journal record
          type: integer
          format: int64
        to:
          type: string
        volumes:
          type: array
          items: {$ref: '#/components/schemas/Transfer'}
    Transition:
      description: Transition is a state change, or a remark if both states are equal.
      type: object
      required: [time, from, to]
      properties:
        cause:
          type: string
        from:
          type: string
        time:
          type: string
          format: date-time
        to:
          type: string
    UnsilenceRequest:
      description: UnsilenceRequest ends a silence.
      type: object
      required: [key]
      additionalProperties: false
      properties:
        key:
          type: string
    Unwanted:
      description: Unwanted is a volume whose actual state is not the wanted one.
      type: object
      required: [volume, wanted, actual, since, reason]
      properties:
        actual:
          description: '"off", "sh", "ex", "dm without lock", "lock without dm", "unknown"'
          type: string
        failed:
          description: time of the last failure
          type: string
          format: date-time
        guest:
          type: string
        next:
          description: next action, such as "lvchange -aey"; absent during a guest's start
          type: string
        next_try:
          description: latest time of the next attempt; absent if it is due
          type: string
          format: date-time
        reason:
          description: why the states differ
          type: string
        since:
          type: string
          format: date-time
        volume:
          description: '"vg/lv"'
          type: string
        wanted:
          description: '"off", "sh", "ex"'
          type: string
    Usage:
      description: Usage explains why a host keeps a volume, without naming either.
      type: object
      required: [state]
      properties:
        advice:
          description: what an administrator can do
          type: string
        by_command:
          description: ByCommand is set if a command has the volume, and so releases it when it ends. Release 0.6.0 never sets it.
          type: boolean
        state:
          description: predicate of the volume, such as "is used by guest vm1"
          type: string
    VG:
      description: VG is a volume group as this host sees it.
      type: object
      required: [name, uuid, lock_type, in_scope, lockspace, volumes, held, size, free, reserve, overcommit]
      properties:
        free:
          description: bytes, including the reserve
          type: integer
          format: int64
        held:
          description: volumes with a hold on this host
          type: integer
          format: int64
        in_scope:
          description: managed by virtlvm
          type: boolean
        lock_type:
          description: '"sanlock", "dlm", "none"'
          type: string
        lockspace:
          description: '"started", "stopped", "unknown"'
          type: string
        name:
          type: string
        overcommit:
          description: size of all volumes when full, divided by that of the volume group
          type: number
          format: double
        reserve:
          description: bytes that only existing thin volumes may take
          type: integer
          format: int64
        size:
          description: bytes
          type: integer
          format: int64
        stuck:
          description: the operation that is not responding, and since when
          type: string
        uuid:
          type: string
        volumes:
          description: number of volumes
          type: integer
          format: int64
    VGArgs:
      description: VGArgs names a volume group. The commands that take it require root.
      type: object
      required: [vg]
      additionalProperties: false
      properties:
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        vg:
          type: string
    VGCreateRequest:
      description: Submits vg.create. The type of the result is VGResult.
      x-result: VGResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/VGDeviceArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [vg.create]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    VGDeviceArgs:
      description: VGDeviceArgs names a volume group and a LUN. The commands that take it require root.
      type: object
      required: [vg, device]
      additionalProperties: false
      properties:
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        device:
          description: a path on the executor, or a WWID
          type: string
        vg:
          type: string
    VGEvacuateArgs:
      description: VGEvacuateArgs moves all volumes of a VG to another one, and deletes the originals.
      type: object
      required: [vg]
      additionalProperties: false
      properties:
        bandwidth:
          description: MiB/s per volume; unlimited by default
          type: integer
          format: int64
        confirmed:
          description: The digest of a plan, to run that plan or nothing.
          type: string
        reopen:
          description: move nothing, and let the VG take new volumes again
          type: boolean
        to_vg:
          type: string
        vg:
          type: string
    VGEvacuateRequest:
      description: Submits vg.evacuate. The type of the result is VGResult.
      x-result: VGResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/VGEvacuateArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [vg.evacuate]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    VGExtendRequest:
      description: Submits vg.extend. The type of the result is VGResult.
      x-result: VGResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/VGDeviceArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [vg.extend]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    VGGrowRequest:
      description: Submits vg.grow. The type of the result is VGResult.
      x-result: VGResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/VGArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [vg.grow]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    VGRecovery:
      description: VGRecovery describes the damage to a volume group, and its repair.
      type: object
      required: [vg, host, intact, copies]
      properties:
        copies:
          type: array
          items: {$ref: '#/components/schemas/MetadataCopy'}
        doubts:
          description: why it is not current
          type: array
          items: {type: string}
        file:
          description: File contains the chosen copy, in the format that LVM stores on a LUN.
          type: string
        freshness:
          description: 'of the chosen copy: current, uncertain or outdated'
          type: string
        host:
          description: to which File and the device paths refer
          type: string
        intact:
          description: Intact means that there is nothing to repair.
          type: boolean
        leases:
          description: intact or lost; absent without sanlock
          type: string
        luns:
          type: array
          items: {$ref: '#/components/schemas/DamagedLUN'}
        problem:
          description: what prevents the steps, and what to do
          type: string
        steps:
          description: Steps repair the damage. They are absent if the VG is intact, or if there is a Problem.
          type: array
          items: {$ref: '#/components/schemas/RecoveryStep'}
        uuid:
          type: string
        vg:
          type: string
    VGRecoveryRequest:
      description: VGRecoveryRequest asks how to recover a volume group whose metadata was overwritten.
      type: object
      required: [vg]
      additionalProperties: false
      properties:
        accept_outdated:
          description: AcceptOutdated asks for the steps even if the copy is not known to be current.
          type: boolean
        copy:
          description: Copy is the text of a metadata backup, to use in place of the newest.
          type: string
        devices:
          description: Devices has the paths of the LUNs that cannot be recognized, by the UUID of their physical volume.
          type: object
          additionalProperties:
            type: string
        overwritten:
          description: Overwritten is the number of bytes that were overwritten at the start of each damaged LUN. Zeros are counted anyway.
          type: integer
          format: int64
        vg:
          type: string
    VGReduceRequest:
      description: Submits vg.reduce. The type of the result is VGResult.
      x-result: VGResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/VGDeviceArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [vg.reduce]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    VGRemoveRequest:
      description: Submits vg.remove. The type of the result is VGResult.
      x-result: VGResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/VGArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [vg.remove]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    VGResult:
      description: VGResult is the result of the commands for volume groups.
      type: object
      required: [vg, size, free]
      properties:
        free:
          description: bytes
          type: integer
          format: int64
        size:
          description: bytes; 0 if the VG no longer exists
          type: integer
          format: int64
        vg:
          type: string
    VGSpace:
      description: VGSpace divides the space of a managed VG by the purposes of its volumes.
      type: object
      required: [vg, size, free, reserve, disks, snapshots, templates, leftovers, unattached, other, gains]
      properties:
        disks:
          description: 'bytes: the current volumes of guests'
          type: integer
          format: int64
        free:
          description: bytes, including the reserve
          type: integer
          format: int64
        gains:
          description: Gains are the ways to free space, the largest first.
          type: array
          items: {$ref: '#/components/schemas/SpaceGain'}
        leftovers:
          description: 'bytes: what moves, restores and commits have left'
          type: integer
          format: int64
        other:
          description: 'bytes: leases, records, and volumes that are incomplete or of unknown purpose'
          type: integer
          format: int64
        problem:
          description: why the purpose of some volumes is unknown
          type: string
        reserve:
          description: 'bytes: what only existing thin volumes may take'
          type: integer
          format: int64
        size:
          description: bytes
          type: integer
          format: int64
        snapshots:
          description: 'bytes: frozen layers'
          type: integer
          format: int64
        templates:
          description: 'bytes: also other backing images and installation media'
          type: integer
          format: int64
        unattached:
          description: 'bytes: volumes that no guest has'
          type: integer
          format: int64
        vg:
          type: string
    Version:
      description: Version identifies a build and its protocol.
      type: object
      required: [version, commit, schema, protocol_major, protocol_minor]
      properties:
        commit:
          description: Git commit, or "unknown"
          type: string
        extends:
          description: always true
          type: boolean
        features:
          description: Features names what the daemon can do, such as "command-recovery".
          type: array
          items: {type: string}
        host:
          description: name of the daemon's host in the cluster
          type: string
        peer:
          description: the caller's host name; only on the peer socket
          type: string
        protocol_major:
          description: incremented for incompatible changes
          type: integer
          format: int64
        protocol_minor:
          description: adjacent minor versions are compatible
          type: integer
          format: int64
        schema:
          description: journal schema version
          type: integer
          format: int64
        version:
          description: release, such as "0.1.0"
          type: string
    Volume:
      description: Volume is a logical volume as seen from this host.
      type: object
      required: [name, uuid, type, size, wanted, actual, open, holders, known, guests]
      properties:
        actual:
          description: '"off", "sh", "ex", "dm without lock", "lock without dm" or "unknown"'
          type: string
        backing:
          description: 'backing image: "vg/lv", a path, or the UUID of a volume outside the listing'
          type: string
        children:
          description: overlays that use this volume as their backing image
          type: array
          items: {type: string}
        disk:
          $ref: '#/components/schemas/DiskIdentity'
        encrypted:
          description: omitted from listings
          type: boolean
        format:
          description: Image format, absent for raw. Listings use only LVM tags for the format, backing image and overlays; a single volume is also resolved from definitions and image headers.
          type: string
        guest:
          description: name of the guest that has or had the volume, on any host
          type: string
        guests:
          type: array
          items: {type: string}
        holders:
          type: array
          items: {$ref: '#/components/schemas/Holder'}
        known:
          description: 'source of `holders`: "lease", "hint", "peers" or "unknown"'
          type: string
        name:
          description: '"vg/lv"'
          type: string
        note:
          description: warning for the administrator
          type: string
        open:
          description: open on this host
          type: boolean
        outdated:
          description: For an old layer or a leftover, a sentence that names the current disk. It is omitted from listings.
          type: string
        purpose:
          description: One of "disk", "snapshot", "backing", "template", "leftover", "unattached", "incomplete", "internal", "unknown". Only a listing with purposes=true has this field and the next two.
          type: string
          enum: [disk, snapshot, backing, template, leftover, unattached, incomplete, internal, unknown]
        reclaimable:
          description: estimated bytes that volume.compact would return; only for thin volumes
          type: integer
          format: int64
        replaced:
          description: a later image has taken the name of this template
          type: boolean
        size:
          description: allocated bytes
          type: integer
          format: int64
        tags:
          description: LVM tags
          type: array
          items: {type: string}
        target:
          description: of that guest's disk, such as "vda"
          type: string
        template:
          description: no guest can write to it
          type: boolean
        template_name:
          description: For a template, the "vg/name" under which new guests get it, or got it until it was replaced.
          type: string
        thin:
          description: the volume grows on demand
          type: boolean
        type:
          description: LVM segment type, such as "linear"
          type: string
        used:
          description: bytes of data and metadata in a qcow2 image; in listings, only for thin volumes
          type: integer
          format: int64
        used_by:
          description: one sentence per dependent guest; omitted from listings
          type: array
          items: {type: string}
        users:
          description: The names of the guests, on any host, that have this template as a backing image or in a drive; only with purposes=true.
          type: array
          items: {type: string}
        uuid:
          description: LV uuid
          type: string
        virtual_size:
          description: bytes that a guest sees; in listings, only for thin volumes
          type: integer
          format: int64
        wanted:
          description: 'mode that this host needs: "off", "sh" or "ex"'
          type: string
        writers:
          description: names of the guests that have it as a writable disk; omitted from listings
          type: array
          items: {type: string}
    VolumeAssignRequest:
      description: Submits volume.assign. The type of the result is AssignResult.
      x-result: AssignResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/AssignArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [volume.assign]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    VolumeCompactRequest:
      description: Submits volume.compact. The type of the result is VolumeResult.
      x-result: VolumeResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/CompactArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [volume.compact]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    VolumeCopyRequest:
      description: Submits volume.copy. The type of the result is VolumeResult.
      x-result: VolumeResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/CopyArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [volume.copy]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    VolumeCreateRequest:
      description: Submits volume.create. The type of the result is VolumeResult.
      x-result: VolumeResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/CreateArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [volume.create]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    VolumeDeleteRequest:
      description: Submits volume.delete. The type of the result is EraseResult.
      x-result: EraseResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/DeleteArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [volume.delete]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    VolumeEraseRequest:
      description: Submits volume.erase. The type of the result is EraseResult.
      x-result: EraseResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/EraseArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [volume.erase]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    VolumeExportRequest:
      description: Submits volume.export. The type of the result is SnapshotResult.
      x-result: SnapshotResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/ExportArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [volume.export]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    VolumeFlattenRequest:
      description: Submits volume.flatten. The type of the result is FlattenResult.
      x-result: FlattenResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/FlattenArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [volume.flatten]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    VolumeGroup:
      description: VolumeGroup is a managed VG.
      type: object
      required: [name, uuid, lock_type, size, free, volumes, luns]
      properties:
        evacuating:
          description: it takes no new volumes
          type: boolean
        free:
          description: bytes
          type: integer
          format: int64
        global_lock:
          description: it contains LVM's global lock
          type: boolean
        lock_type:
          type: string
        luns:
          type: array
          items: {$ref: '#/components/schemas/LUN'}
        name:
          type: string
        size:
          description: bytes
          type: integer
          format: int64
        uuid:
          type: string
        volumes:
          description: number of volumes
          type: integer
          format: int64
    VolumeImportRequest:
      description: Submits volume.import. The type of the result is VolumeResult.
      x-result: VolumeResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/ImportArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [volume.import]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    VolumeMoveRequest:
      description: Submits volume.move. The type of the result is MoveResult.
      x-result: MoveResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/MoveArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [volume.move]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    VolumePVMoveRequest:
      description: Submits volume.pvmove. The type of the result is VGResult.
      x-result: VGResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/PVMoveArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [volume.pvmove]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    VolumePruneRequest:
      description: Submits volume.prune. The type of the result is PruneResult.
      x-result: PruneResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/PruneArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [volume.prune]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    VolumeRelocateRequest:
      description: Submits volume.relocate. The type of the result is MoveResult.
      x-result: MoveResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/RelocateArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [volume.relocate]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    VolumeRequest:
      description: VolumeRequest activates or deactivates a volume on this host.
      type: object
      required: [volume]
      additionalProperties: false
      properties:
        mode:
          description: lock mode for activation, one of "ex", "sh"; exclusive by default
          type: string
          enum: [ex, sh]
        volume:
          description: '"vg/lv"'
          type: string
    VolumeResizeRequest:
      description: Submits volume.resize. The type of the result is VolumeResult.
      x-result: VolumeResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/ResizeArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [volume.resize]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    VolumeResult:
      description: VolumeResult is the result of volume.create, volume.resize and volume.copy.
      type: object
      required: [volume, path, format]
      properties:
        format:
          description: '"raw", "qcow2"'
          type: string
        path:
          type: string
        size:
          description: UUID and Size (bytes of the logical volume) are absent if LVM could not be queried.
          type: integer
          format: int64
        uuid:
          description: UUID and Size (bytes of the logical volume) are absent if LVM could not be queried.
          type: string
        virtual_size:
          description: VirtualSize is what a guest sees, in bytes. It is absent if the command did not specify a size.
          type: integer
          format: int64
        volume:
          description: '"vg/lv"'
          type: string
    VolumeSnapshotRequest:
      description: Submits volume.snapshot. The type of the result is SnapshotResult.
      x-result: SnapshotResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/SnapshotArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [volume.snapshot]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    VolumeTemplateRequest:
      description: Submits volume.template. The type of the result is TemplateResult.
      x-result: TemplateResult
      type: object
      required: [kind, args]
      additionalProperties: false
      properties:
        args:
          $ref: '#/components/schemas/TemplateArgs'
        assume:
          description: 'For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.'
          type: array
          items: {$ref: '#/components/schemas/PlannedGuest'}
        assume_stopped:
          description: 'For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note. By default the plan is refused, as the command is.'
          type: boolean
        executor:
          description: Host that runs the command. By default the command type selects a suitable host, or else this one.
          type: string
        kind:
          type: string
          enum: [volume.template]
        on_disconnect:
          description: Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel". The default is to continue. The client's own connection has no effect.
          type: string
          enum: [continue, cancel]
        timeout:
          description: Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
          type: integer
          format: int64
    Warning:
      description: Warning is a problem that did not fail a command.
      type: object
      required: [code, message]
      properties:
        code:
          description: 'Code is stable: "host_not_updated", "host_not_checked", "host_outdated", "live_only", "not_zeroed", "state_at_risk", "placement", "leftover", "recovered", "protection_reduced", "restart_needed", "guest_crashed" or "other". Later releases may add codes.'
          type: string
        host:
          description: the host that it concerns
          type: string
        message:
          description: one human-readable line; the wording can change
          type: string
        remedies:
          description: Remedies are commands that the message advises. It can advise others too.
          type: array
          items: {$ref: '#/components/schemas/Remedy'}
    WebhookSettings:
      description: WebhookSettings describe the delivery as an HTTP POST request.
      type: object
      required: [url]
      properties:
        format:
          description: One of "plain", "slack", "mattermost", "teams", "discord", "telegram", "ntfy", "gotify"; the first by default.
          type: string
          enum: [plain, slack, mattermost, teams, discord, telegram, ntfy, gotify]
        headers:
          description: returned with empty values
          type: object
          additionalProperties:
            type: string
        proxy:
          description: URL of an HTTP or SOCKS5 proxy; returned without user and password
          type: string
        url:
          description: returned without user, path and query
          type: string
