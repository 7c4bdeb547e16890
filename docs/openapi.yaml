openapi: 3.0.3
info:
  title: The agent's API
  version: "0"
  description: >-
    All operations only read, except for /-/reload. Later versions add paths, parameters and fields, but do not rename or remove them.
    Anything that is not described here may change. The `http` block of the configuration protects all paths with TLS and passwords.
  license: { name: Apache-2.0, url: "https://www.apache.org/licenses/LICENSE-2.0" }
servers: [{ url: "http://127.0.0.1:12345" }]
paths:
  /-/ready:
    get:
      summary: Returns 200 when the configuration runs, its receivers have tried to open their ports, and the agent takes its share of the targets, unless its work is stuck.
      responses:
        "200": { $ref: "#/components/responses/Text" }
        "503": { $ref: "#/components/responses/Text" }
  /-/healthy:
    get:
      summary: Returns 200 if all components are healthy, the work is not stuck and a member's storage works, otherwise the reasons.
      responses:
        "200": { $ref: "#/components/responses/Text" }
        "500": { $ref: "#/components/responses/Text" }
  /-/reload:
    get: &reload
      summary: Reloads the configuration completely, or keeps the old one. GET does the same, as in Alloy.
      responses:
        "200": { $ref: "#/components/responses/Text" }
        "400":
          description: The old configuration stays in use. The body lists the errors of the new one with lines and columns.
          content: { text/plain: { schema: { type: string } } }
    post:
      <<: *reload
      parameters:
        - { name: force, in: query, description: A version that is loaded without a trial., schema: { type: string } }
      responses:
        "200": { $ref: "#/components/responses/Text" }
        "400": { $ref: "#/components/responses/Text" }
        "409":
          description: The version in `force` is not that of the member's files, or cannot be loaded.
          content: { text/plain: { schema: { type: string } } }
  /-/support:
    get:
      summary: Creates a support bundle, a ZIP archive without secrets. Only one request at a time is possible.
      parameters:
        - { name: duration, in: query, description: The number of seconds for which metrics and the agent's log are collected., schema: { type: integer, minimum: 1, maximum: 300, default: 30 } }
      responses:
        "200":
          description: The archive.
          content: { application/zip: { schema: { type: string, format: binary } } }
        "400": { $ref: "#/components/responses/Text" }
        "403": { $ref: "#/components/responses/Text" }
        "503": { $ref: "#/components/responses/Text" }
  /metrics:
    get:
      summary: Returns the agent's own metrics in Prometheus' text format 0.0.4.
      responses:
        "200": { $ref: "#/components/responses/Text" }
  /api/v0/cluster/members:
    get:
      summary: Returns the members of the cluster as the agent sees them, and recent events.
      responses:
        "200":
          description: Members sorted by name, and changes, oldest first.
          content:
            application/json:
              schema:
                allOf:
                  - { $ref: "#/components/schemas/Seen" }
                  - type: object
                    required: [members, problems, changes]
                    properties:
                      members: { type: array, items: { $ref: "#/components/schemas/Member" } }
                      problems: { type: array, items: { $ref: "#/components/schemas/Problem" } }
                      changes: { type: array, items: { $ref: "#/components/schemas/Change" } }
  /api/v0/cluster/ownership:
    get:
      summary: Returns the owners of the targets and files of the whole cluster.
      parameters:
        - { name: component, in: query, description: Only keys of this component., schema: { type: string } }
        - { name: owner, in: query, description: Only keys of this owner., schema: { type: string } }
        - { name: search, in: query, description: Only names that contain this text., schema: { type: string } }
        - { name: key, in: query, description: "A name, host:port, the name of a file, or a key in hexadecimal. The response then explains its owner. If nothing has that name, it finds up to 100 targets by the value of a label.", schema: { type: string } }
        - { name: facts, in: query, description: "Include the last result of each key, for at most 1,000 keys.", schema: { type: boolean, default: false } }
        - { name: failing, in: query, description: "Only keys whose last scrape or read failed, with the error.", schema: { type: boolean, default: false } }
        - { name: offset, in: query, schema: { type: integer, minimum: 0, maximum: 4294967295, default: 0 } }
        - { name: limit, in: query, schema: { type: integer, minimum: 0, maximum: 4294967295 } }
      responses:
        "200":
          description: Keys sorted by component and name.
          content:
            application/json:
              schema:
                allOf:
                  - { $ref: "#/components/schemas/Seen" }
                  - type: object
                    required: [total, keys]
                    properties:
                      total: { type: integer, description: The number of matching keys. }
                      keys: { type: array, items: { $ref: "#/components/schemas/Key" } }
                      explained: { type: array, items: { $ref: "#/components/schemas/Explanation" } }
                      dropped:
                        type: array
                        description: The targets with the name in `key` that rules drop, at most 100.
                        items: { type: object, required: [component, name, reason], properties: { component: { type: string }, name: { type: string }, reason: { type: string } } }
        "400": { $ref: "#/components/responses/Text" }
  /api/v0/cluster/simulation:
    get:
      summary: Computes which keys would move if members joined, left or failed. Nothing is changed.
      parameters:
        - { name: join, in: query, description: "NAME[:ZONE[:SHARES]],...", schema: { type: string, pattern: '^([A-Za-z0-9._-]+(:[A-Za-z0-9._-]*(:(0\.0[1-9]|0\.[1-9][0-9]?|[1-9][0-9]?(\.[0-9]{1,2})?))?)?(,[A-Za-z0-9._-]+(:[A-Za-z0-9._-]*(:(0\.0[1-9]|0\.[1-9][0-9]?|[1-9][0-9]?(\.[0-9]{1,2})?))?)?)*)?$' } }
        - { name: leave, in: query, description: "NAME,...", schema: { type: string } }
        - { name: kill, in: query, description: "NAME,...", schema: { type: string } }
      responses:
        "200":
          description: The number of keys of each member before and after, and the moves.
          content: { application/json: { schema: { $ref: "#/components/schemas/Simulation" } } }
        "400": { $ref: "#/components/responses/Text" }
        "404": { $ref: "#/components/responses/Text" }
        "409": { $ref: "#/components/responses/Text" }
  /api/v0/cluster/stop-waiting:
    post:
      summary: Ends the wait for the backlog of a member that is gone, on all members.
      parameters:
        - { name: member, in: query, required: true, description: The name of that member., schema: { type: string } }
      responses:
        "200": { $ref: "#/components/responses/Text" }
        "400": { $ref: "#/components/responses/Text" }
        "404": { $ref: "#/components/responses/Text" }
  /api/v0/problems:
    get:
      summary: Returns the current problems of this member.
      responses:
        "200":
          description: Problems that need attention; an empty list if there are none.
          content:
            application/json:
              schema:
                type: object
                required: [node, problems]
                properties:
                  node: { type: string }
                  problems:
                    type: array
                    items: { $ref: "#/components/schemas/ListedProblem" }
  /api/v0/cluster/problems:
    get:
      summary: Asks all members for their problems, and returns one list, the most severe first.
      responses:
        "200":
          description: The list of the front page and of `alloy doctor`.
          content:
            application/json:
              schema:
                type: object
                required: [members, problems]
                properties:
                  members: { type: integer, description: The number of members that were asked. }
                  problems:
                    type: array
                    items: { $ref: "#/components/schemas/ListedProblem" }
                  progress: { type: object, description: "By member, the state for which `alloy doctor --wait` waits. Its fields may change." }
  /api/v0/web/peers:
    get:
      summary: Returns the members in Alloy's format.
      responses:
        "200":
          description: Members sorted by name.
          content:
            application/json:
              schema:
                type: array
                items:
                  type: object
                  required: [name, addr, isSelf, state, version, configuration]
                  properties:
                    name: { type: string }
                    addr: { type: string }
                    isSelf: { type: boolean }
                    state: { type: string, enum: [viewer, participant, terminating] }
                    version: { type: string }
                    configuration: { type: string }
  /api/v0/web/components:
    get:
      summary: Returns the components of the agent in Alloy's format.
      responses:
        "200":
          description: Each component follows those that it refers to.
          content:
            application/json:
              schema: { type: array, items: { $ref: "#/components/schemas/Component" } }
  /api/v0/web/components/{id}:
    get:
      summary: Returns a component with its arguments and exports, without secrets.
      parameters:
        - { name: id, in: path, required: true, description: "The component's ID, with unescaped slashes between the IDs of modules.", schema: { type: string } }
      responses:
        "200":
          description: The component. Lists are cut after 1,000 elements.
          content:
            application/json:
              schema:
                allOf:
                  - { $ref: "#/components/schemas/Component" }
                  - type: object
                    required: [arguments, exports]
                    properties:
                      arguments: { type: array, items: { $ref: "#/components/schemas/Argument" } }
                      exports: { type: array, items: { $ref: "#/components/schemas/Argument" } }
        "400": { $ref: "#/components/responses/Text" }
        "404": { $ref: "#/components/responses/Text" }
  /api/v0/web/modules/{id}/components:
    get:
      summary: Returns the components that are directly in a module. Also served below /api/v0/web/remotecfg.
      parameters:
        - { name: id, in: path, required: true, description: "The module's ID, with unescaped slashes.", schema: { type: string } }
      responses:
        "200":
          description: The components.
          content:
            application/json:
              schema: { type: array, items: { $ref: "#/components/schemas/Component" } }
        "400": { $ref: "#/components/responses/Text" }
        "404": { $ref: "#/components/responses/Text" }
  /api/v0/web/remotecfg/components:
    get:
      summary: Returns the components of the remote configuration. With /ID, it returns one of them with its arguments.
      responses:
        "200":
          description: The components; none without the block remotecfg.
          content:
            application/json:
              schema: { type: array, items: { $ref: "#/components/schemas/Component" } }
  /api/v0/web/graph:
    get:
      summary: Streams the rates of data for the components outside of modules; with /ID, for those of a module. The stream does not end.
      parameters:
        - { name: window, in: query, description: The seconds between two lists., schema: { type: integer, minimum: 1, maximum: 60, default: 5 } }
      responses:
        "200":
          description: >-
            Lists in JSON, each followed by `|;|`. An element has `componentID`, `type`, and `rate` in items per second. It counts what the
            component receives, and for prometheus.scrape what it sends; Alloy counts what each component sends. Targets are not counted.
          content: { text/plain: { schema: { type: string } } }
        "400": { $ref: "#/components/responses/Text" }
        "503": { $ref: "#/components/responses/Text" }
  /api/v0/web/debug/{id}:
    get:
      summary: Streams the data that a component receives, sends or discovers. The stream ends when the component is removed or live debugging is disabled.
      parameters:
        - { name: id, in: path, required: true, description: "The component's ID, with unescaped slashes between the IDs of modules.", schema: { type: string } }
        - { name: sampleProb, in: query, description: The share of items to show., schema: { type: number, minimum: 0, maximum: 1, default: 1 } }
      responses:
        "200":
          description: >-
            Server-sent events. `item` has `kind` (sample, line, metrics, logs, traces, target), `labels`, `text` and mostly `time_ms`. With
            relabelling rules it also has `after`, the new labels, or `is_dropped`. Stages add `is_dropped`, or what they change: `after`,
            `after_text`, `after_time_ms`. A dropped item has its rule or stage in `dropped_by`, and a stage's reason in `drop_reason`. `left_out` has `items`, the number of skipped items. `end` has
            `reason`.
          content: { text/event-stream: { schema: { type: string } } }
        "400": { $ref: "#/components/responses/Text" }
        "403": { $ref: "#/components/responses/Text" }
        "404": { $ref: "#/components/responses/Text" }
        "409": { $ref: "#/components/responses/Text" }
        "503": { $ref: "#/components/responses/Text" }
  /api/v0/events:
    get:
      summary: Streams an event for each change of the cluster or of a component's health. The stream does not end.
      responses:
        "200":
          description: "Server-sent events: `change` with `epoch`, `digest` and `unhealthy`."
          content: { text/event-stream: { schema: { type: string } } }
        "503": { $ref: "#/components/responses/Text" }
components:
  responses:
    Text:
      description: Human-readable text.
      content: { text/plain: { schema: { type: string } } }
  schemas:
    ListedProblem:
      type: object
      required: [severity, title, detail, advice, page]
      properties:
        severity: { type: string, enum: [error, warning, notice] }
        title: { type: string, description: The kind of problem. }
        detail: { type: string, description: "The affected objects, and the error." }
        advice: { type: string, description: The solution. }
        page: { type: string, nullable: true, description: The path of the page that shows more. }
        component: { type: string, description: The id of the affected component. }
        is_cause: { type: boolean, description: True if other entries may follow from this one. }
        members: { type: array, items: { type: string }, description: "The members that have the problem; only in the list of the cluster." }
    Seen:
      type: object
      required: [node, epoch, digest]
      properties:
        node: { type: string, description: The name of the agent that responds. }
        epoch: { type: integer, description: The number of changes of its list of members. }
        digest: { type: string, pattern: "^[0-9a-f]{16}$", description: A hash of its list of members. }
    Member:
      type: object
      required: [name, address, is_self, state, phase, zone, weight, version, configuration, configuration_differs]
      properties:
        name: { type: string }
        address: { type: string }
        is_self: { type: boolean }
        state: { type: string, enum: [viewer, participant, terminating] }
        phase: { type: string, enum: [joining, active, leaving] }
        zone: { type: string }
        weight: { type: number, description: The share of the keys, relative to other members. }
        version: { type: string }
        configuration: { type: string, description: The hash of its configuration. }
        configuration_differs: { type: boolean }
        load: { type: number, nullable: true, description: Samples per second; null if the member has not reported any. }
        relative_load: { type: number, nullable: true, description: The load divided by the member's even share. }
    Problem:
      type: object
      description: A fault between this node and another one that needs attention.
      required: [kind, member, address, detail]
      properties:
        kind: { type: string, description: "As in the label `kind` of `alloy_cluster_problems`." }
        member: { type: string, description: The other node's name; empty if it is not known. }
        address: { type: string }
        detail: { type: string, description: The fault and its solution. }
    Change:
      type: object
      required: [time, level, what, member, detail]
      properties:
        time: { type: string, format: date-time }
        level: { type: string, enum: [info, warn, error] }
        what: { type: string }
        member: { type: string }
        detail: { type: string }
    Key:
      type: object
      required: [component, name, key, owner, successor, stands_in_for, here, here_seconds]
      properties:
        component: { type: string }
        name: { type: string }
        key: { type: string, pattern: "^[0-9a-f]{16}$" }
        owner: { type: string, nullable: true }
        successor: { type: string, nullable: true }
        stands_in_for: { type: string, nullable: true }
        here: { type: string, enum: [idle, claiming, acting, stopping], description: The state of the key on the agent that responds. }
        here_seconds: { type: integer }
        fact:
          nullable: true
          type: object
          required: [last_ms, seconds]
          properties:
            last_ms: { type: integer, description: The time of the last scrape or read. }
            error: { type: string, description: The error of this scrape or read. }
            seconds: { type: integer, description: The time since its owner has taken it. }
            duration_ms: { type: integer, description: The duration of a scrape. }
            samples: { type: integer, description: The number of samples of a scrape. }
            samples_sent: { type: integer, description: "The samples that were left after sums and prometheus.relabel, with `up` and `scrape_*`." }
    Explanation:
      allOf:
        - { $ref: "#/components/schemas/Key" }
        - type: object
          required: [ranking, because]
          properties:
            ranking:
              type: array
              description: The members that could own the key, in order of preference.
              items:
                type: object
                required: [name, zone, weight]
                properties: { name: { type: string }, zone: { type: string }, weight: { type: number } }
            because: { type: array, items: { type: string } }
    Simulation:
      type: object
      required: [keys, moved, members, loads, flows]
      properties:
        keys: { type: integer }
        moved: { type: integer }
        members:
          type: array
          items:
            type: object
            required: [name, before, after]
            properties: { name: { type: string }, before: { type: integer }, after: { type: integer } }
        loads:
          type: array
          description: Samples per second now, right after the change, and in an even distribution after it.
          items:
            type: object
            required: [name, before, after, even]
            properties: { name: { type: string }, before: { type: number }, after: { type: number }, even: { type: number } }
        flows:
          type: array
          items:
            type: object
            required: [component, from, to, keys, how]
            properties:
              component: { type: string }
              from: { type: string, nullable: true }
              to: { type: string, nullable: true }
              keys: { type: integer }
              how: { type: string, enum: [handed over, taken over] }
    Component:
      type: object
      required: [name, type, localID, moduleID, label, referencesTo, referencedBy, health, position]
      properties:
        name: { type: string }
        type: { type: string, enum: [block] }
        localID: { type: string }
        moduleID: { type: string }
        label: { type: string }
        referencesTo: { type: array, items: { type: string } }
        referencedBy: { type: array, items: { type: string } }
        health:
          type: object
          required: [state, message]
          properties: { state: { type: string, enum: [healthy, unhealthy] }, message: { type: string } }
        position: { type: string, description: "file:line:column" }
    Argument:
      type: object
      required: [name, type]
      properties:
        name: { type: string }
        type: { type: string, enum: [attr, block] }
        label: { type: string }
        value:
          type: object
          required: [type]
          properties: { type: { type: string }, value: {} }
        body: { type: array, items: { $ref: "#/components/schemas/Argument" } }
