// Import rules for js/, which `npm run lint` checks with dependency-cruiser.

/**
 * The layers of js/, from top to bottom. Each lists directories and modules, without extensions. A
 * module may import only from its own layer and from lower ones.
 */
const LAYERS = [
  ['index', 'api'],
  ['extensions'],
  ['replication'],
  ['transfer'],
  ['databases'],
  ['engine'],
  ['pouchdb-internals'],
  ['http'],
  ['core/stats'],
  ['protocol'],
  ['core/errors', 'core/restarts', 'core/options', 'core/log', 'public-types'],
  ['util'],
  ['platform'],
];

/**
 * Returns a regular expression, as a string, that matches the paths of all files in the layers.
 *
 * @param {string[][]} layers
 */
function createPathPattern(layers) {
  return `^js/(${layers.flat().join('|')})(/|\\.ts$)`;
}

/** @type {import('dependency-cruiser').IForbiddenRuleType[]} */
const layerRules = LAYERS.map((layer, index) => ({
  name: `no-upward-import-from-${layer[0]}`,
  comment: 'A module may import only from its own layer and from lower ones.',
  severity: 'error',
  from: { path: createPathPattern([layer]) },
  to: { path: '^js/', pathNot: createPathPattern(LAYERS.slice(index)) },
}));

/** @type {import('dependency-cruiser').IConfiguration} */
export default {
  forbidden: [
    {
      name: 'no-circular',
      comment: 'Modules in an import cycle cannot be understood or tested separately.',
      severity: 'error',
      from: {},
      to: { circular: true },
    },
    {
      name: 'no-unresolvable',
      comment: 'The other rules cannot check an import that does not resolve.',
      severity: 'error',
      from: {},
      to: { couldNotResolve: true },
    },
    {
      name: 'core-without-extensions',
      comment: 'The core knows no feature. An extension reaches it through js/transfer/events.ts.',
      severity: 'error',
      // The package also exports `pendingUploads()` and `verify()`, which no replication calls.
      from: {
        path: '^js/',
        pathNot: '^js/(extensions/|index\\.ts$|api/(extensions|verify)\\.ts$)',
      },
      to: { path: '^js/extensions/' },
    },
    {
      name: 'independent-extensions',
      comment:
        'The status uses pending uploads, tabs use the status, and verify uses what uploads need.',
      severity: 'error',
      from: { path: '^js/extensions/([^/]+)/', pathNot: '^js/extensions/verify/' },
      to: { path: '^js/extensions/', pathNot: '^js/extensions/($1|pending|status)/' },
    },
    {
      name: 'verify-only-uses-uploads',
      severity: 'error',
      from: { path: '^js/extensions/verify/' },
      to: { path: '^js/extensions/', pathNot: '^js/extensions/(verify|pending)/' },
    },
    {
      name: 'pending-only-for-status-and-verify',
      severity: 'error',
      from: { path: '^js/extensions/', pathNot: '^js/extensions/(pending|status|verify)/' },
      to: { path: '^js/extensions/pending/' },
    },
    {
      name: 'status-only-for-tabs',
      severity: 'error',
      from: { path: '^js/extensions/', pathNot: '^js/extensions/(status|tabs)/' },
      to: { path: '^js/extensions/status/' },
    },
    {
      name: 'independent-databases',
      comment: 'What several of them need belongs in js/databases/common/ or pouch/.',
      severity: 'error',
      from: { path: '^js/databases/(couch|local|plain|pouch)/' },
      to: { path: '^js/databases/(couch|local|plain)/', pathNot: '^js/databases/$1/' },
    },
    {
      name: 'planned-route-without-pouchdb-methods',
      comment: 'What the planned route needs too belongs in js/databases/common/.',
      severity: 'error',
      from: { path: '^js/databases/couch/' },
      to: { path: '^js/databases/pouch/' },
    },

    ...layerRules,
  ],
  options: {
    doNotFollow: { path: ['node_modules', '^pkg/'] },
    // Include type-only imports.
    tsPreCompilationDeps: true,
    enhancedResolveOptions: {
      exportsFields: ['exports'],
      conditionNames: ['import', 'default'],
    },
  },
};
