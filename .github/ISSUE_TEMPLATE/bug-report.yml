name: Bug report
description: A sync fails, is slow, or gives a wrong result.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: |
        **If a document is missing or differs, please report it even if you can fill in little else.**

        **This report is public.** Read what you paste. Remove passwords, tokens and cookies, and replace any document IDs, database names and host names that are private. The plugin removes credentials from the URLs and `Authorization` headers in its log, but it keeps document IDs.

        Do not report a vulnerability here. Use "Report a vulnerability" on the Security tab.
  - type: textarea
    id: problem
    attributes:
      label: What happened?
      description: Also say what you expected. If you can, add a few lines that reproduce it, with the options of your replication.
    validations:
      required: true
  - type: textarea
    id: versions
    attributes:
      label: Versions
      value: |
        - pouchdb-fast-sync:
        - PouchDB, its adapter, and other plugins:
        - CouchDB or other server, and any proxy:
        - Browser, Node or React Native:
  - type: dropdown
    id: built-in
    attributes:
      label: Does it also happen with PouchDB's built-in replicator?
      description: 'Pass `fastSync: false` to the replication to find out.'
      options:
        - I have not tried
        - It also happens with the built-in replicator
        - It only happens with the plugin
  - type: textarea
    id: log
    attributes:
      label: Log
      description: 'Pass `fastSync: { logger: console }` to the replication, and paste the output and `replication.fastSync.stats`. Browsers hide the debug messages unless the console shows the level "Verbose" or "Debug". Check the text for credentials and private document IDs.'
      render: text
  - type: textarea
    id: doctor
    attributes:
      label: Output of pouchdb-doctor
      description: In a clone of this repository, run `npm run doctor -- https://USER@HOST/DATABASE`. It asks for the password, and only reads from the server. The output contains the URL of your database.
      render: text
