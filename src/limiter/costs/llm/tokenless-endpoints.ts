/**
 * The table of the POST requests whose responses report no tokens: either they cost nothing, or
 * they start work that the provider bills later. providers.ts has the requests that can be metered.
 *
 * The sources are the official SDKs of OpenAI, Anthropic, Google and Mistral. Their APIs for
 * administrators are not listed, because they do not belong behind the budget of a client.
 *
 * Each path is a regular expression for the end of a path, with `*` for an ID. A leading `~` stands
 * for the root of an API, such as `/v1`. It keeps a common word from matching in other APIs.
 */
import type { Unmetered } from '../../../base/vocabulary/limit-options.ts';
import type { Endpoint } from './providers.ts';

/** A version, or what Azure and Vertex AI have in its place. Any prefix may come before it. */
const API_ROOT = /\/v\d\w*|\/openai(?:\/deployments\/[^/]+)?|\/projects\/[^/]+\/locations\/[\w-]+/
  .source;
/** Some proxies omit the version. That suffices to let a request pass, but not to refuse it. */
const OPTIONAL_API_ROOT = `^|${API_ROOT}`;
/** An ID that is not a plain word, so that `/threads/runs` is not the update of a thread. */
const GENERATED_ID = String.raw`(?![a-zA-Z]+$)[\w-]+`;
/** A segment that is neither `..` nor a call of a method, such as `model:generateContent`. */
const PLAIN_ID = String.raw`[\w-][\w.@-]{0,255}`;

function patternOf(paths: readonly string[], id: string, root: string): string {
  const patterns = paths.map((path) => path.replaceAll('*', id));
  // Searching for the root only once is several times faster.
  const atRoot = patterns.filter((path) => path.startsWith('~')).map((path) => path.slice(1));
  const anywhere = patterns.filter((path) => !path.startsWith('~'));
  if (atRoot.length > 0) anywhere.push(`(?:${root})(?:${atRoot.join('|')})`);
  return `(?:${anywhere.join('|')})$`;
}

/** The response to such a request can repeat the usage of earlier work, which is not charged. */
function neverCharged(...paths: readonly string[]): Endpoint {
  const ends = paths.map((path) => path.replace(/\*$/, GENERATED_ID));
  const path = new RegExp(patternOf(ends, PLAIN_ID, OPTIONAL_API_ROOT));
  return { path, isFree: true, hasCommonPath: true };
}

/** Other servers can use tokens at the same paths, as Mistral does for moderations. */
function free(...paths: readonly string[]): Endpoint {
  return { ...neverCharged(...paths), chargesReportedTokens: true };
}

/** Videos and Realtime calls can start with a body that is not JSON. */
function unmetered(kind: Unmetered, ...paths: readonly string[]): Endpoint {
  return {
    path: new RegExp(patternOf(paths, '[^/]+', API_ROOT), 'i'),
    unmetered: kind,
    isUpload: true,
    hasCommonPath: true,
  };
}

/** The requests that start or resume work. The requests that stop it are free. */
const UNMETERED_WORK = [
  unmetered('batches', '~/batch/jobs'),
  unmetered(
    'fine-tuning',
    '/fine[_-]tuning/jobs',
    '/fine[_-]tuning/jobs/*/resume',
    '/fine_tuning/alpha/graders/run',
    '/fine-tunes',
    '/tunedModels',
    '/tuningJobs',
    '/tuningJobs:(?:rebaseTunedModel|validateReinforcementTuningReward)',
    '/model-customization-jobs',
  ),
  unmetered(
    'videos',
    '~/videos',
    '/videos/(?:edits|extensions|generations)',
    '/videos/*/remix',
    '/video/generations/jobs',
    ':predictLongRunning',
  ),
  unmetered(
    'runs',
    '/threads/runs',
    '/(?:threads|evals)/*/runs',
    '/runs/*/submit_tool_outputs',
    '/chatkit/sessions',
    '~/agents/(?:sessions|automations)',
    '~/agents/sessions/*/events',
    '~/agents/automations/*(?:/invocations|/resume)?',
    // OpenAI bills these sandboxes by their time.
    '~/(?:containers|agents/environments)',
    // Anthropic's managed agents, and Gemini's scheduled agents.
    '~/(?:sessions|deployments|dreams|triggers)',
    '~/sessions/*/events',
    '/v1/deployments/*(?:/run|/unpause)?',
    '~/triggers/*/executions',
  ),
  unmetered(
    'realtime',
    '~/realtime',
    '/realtime(?:/translations)?/(?:client_secrets|calls|sessions|transcription_sessions)',
    '/realtime/calls/*/accept',
    '~/live/sessions',
    '~/live/sessions/*/(?:accept|fork)',
    '~/auth_tokens',
  ),
];

const UPLOADS = free(
  '~/files',
  '~/files:register',
  '~/uploads',
  '~/uploads/*/(?:parts|complete)',
  '~/containers/*/files',
  '~/agents/environments/*/files',
  '/upload/v1[a-z]{0,5}/environments/*/files(?:/*)+',
  '~/skills(?:/*/versions)?',
  '~/videos/characters',
  '~/audio/(?:voices|voice_consents)',
  '~/fileSearchStores/*:(?:uploadToFileSearchStore|importFile)',
  '/api/blobs/sha256[:-][\\da-f]+',
);

/** Requests that create or change what the provider stores. It may bill the storage by time. */
const STORED_OBJECTS = free(
  '~/(?:agents|assistants|credentials|environments|evals|fileSearchStores|memory_stores)',
  '~/(?:threads|tunnels|user_profiles|vaults|vector_stores|webhook_endpoints|webhooks)',
  '~/(?:agents|assistants|environments|evals|memory_stores|skills)/*',
  '~/(?:threads|user_profiles|vaults|vector_stores|webhook_endpoints)/*',
  '~/agents/(?:environments/templates|history_stores|memory_stores)',
  '~/agents/(?:environments/templates|history_stores|memory_stores)/*',
  '~/(?:agents/)?memory_stores/*/(?:memories|notes)',
  '~/(?:agents/)?memory_stores/*/(?:memories|notes)/*',
  '~/memory_stores/*/memory_versions/*/redact',
  '~/audio/voice_consents/*',
  '~/conversations/*/items',
  '~/environments/*/work/*',
  '~/environments/*/work/*/(?:ack|heartbeat)',
  '~/fine_tuning/checkpoints/*/permissions',
  '~/sessions/*/resources',
  '~/sessions/*/resources/*',
  '~/threads/thread_\\w+/messages',
  '~/threads/*/messages/*',
  '~/tunnels/*/(?:certificates|reveal_token|rotate_token)',
  '~/user_profiles/*/(?:action_urls|enrollment_url|providers/google/data_controls)',
  '~/vaults/*/credentials',
  '~/vaults/*/credentials/*',
  '~/vaults/*/credentials/*/mcp_oauth_validate',
  '~/vector_stores/*/(?:files|file_batches|search)',
  '~/vector_stores/*/files/*',
  '~/webhook_endpoints/*/(?:rotate_secret|test)',
  '~/webhooks/*:(?:ping|rotateSigningSecret)',
);

/** Requests that change the metadata of work. */
const UPDATES_OF_WORK = neverCharged('~/(?:agents/)?sessions/*', '~/threads/*/runs/*');

const ENDS_OF_WORK = neverCharged(
  '~/(?:interactions|dreams|chatkit/sessions)/*/cancel',
  '~/(?:fine_tuning/jobs|deployments|agents/automations)/*/pause',
  '~/(?:realtime/calls|live/sessions)/*/(?:hangup|refer|reject)',
  '~/(?:agents|deployments|dreams|environments|memory_stores|sessions|tunnels|vaults)/*/archive',
  '~/(?:sessions/*/threads|tunnels/*/certificates|vaults/*/credentials)/*/archive',
  '~/environments/*/work/*/stop',
  // Earlier versions of OpenAI's SDK cancel the run of an eval like this.
  '~/evals/*/runs/*',
  '~/(?:tuningJobs|tunedModels)/*:cancel',
  '/model-customization-jobs/*/stop',
);

const CHECKS = free(
  '~/moderations',
  '~/content_provenance_checks',
  '~/fine_tuning/alpha/graders/validate',
);

export const TOKENLESS_ENDPOINTS: readonly Endpoint[] = [
  ...UNMETERED_WORK,
  UPLOADS,
  STORED_OBJECTS,
  UPDATES_OF_WORK,
  ENDS_OF_WORK,
  CHECKS,
  neverCharged('/models/*:fetchPredictOperation'),
  // OpenAI only stores a conversation, but Mistral answers at the same paths.
  {
    ...free('~/conversations', '~/conversations/*'),
    costsWith: ['inputs', 'tool_confirmations'],
  },
  // This changes the metadata of a stored answer, but a server that routes by prefixes generates.
  { ...neverCharged('~/chat/completions/*'), costsWith: ['messages'] },
];
