/** The settings of the export of spans. */
// biome-ignore-all lint/suspicious/noTemplateCurlyInString: ${NAME} is the file’s own notation

import { decimal, duration, integer, record, section, value } from './setting.ts';

/** The `tracing` block. */
export const tracingSettings = section(
  { unset: 'off', reload: 'restart' },
  'Exports spans to an OpenTelemetry collector. Default: requests are not traced.',
  {
    endpoint: value(
      'collector',
      { examples: ['http://127.0.0.1:4318', '${OTEL_EXPORTER_OTLP_ENDPOINT}'] },
      'Base URL of the OTLP/HTTP collector, such as `http://127.0.0.1:4318`. Sluice appends ' +
        '`/v1/traces`.',
    ),
    sample: decimal(
      { min: 0, max: 1, default: 1, examples: [1, 0.01] },
      'Fraction of new traces to record. A request that already belongs to a trace ' +
        'follows the sampling decision of that trace.',
    ),
    serviceName: value(
      'name',
      { default: 'sluice', examples: ['edge', '${OTEL_SERVICE_NAME}'] },
      'Value of the `service.name` attribute in the traces.',
    ),
    headers: record(
      value('fieldValue', {}, 'Value of the header.'),
      { default: {}, secret: true },
      'Headers that Sluice sends to the collector, such as an API key.',
    ),
    maxSpans: integer(
      { min: 1, max: 1_000_000, default: 4096 },
      'Maximum number of spans that wait for export. Additional spans are dropped.',
    ),
    timeout: duration(
      { min: 100, max: 60_000, default: '10s' },
      'Timeout for exporting one batch of spans, including retries.',
    ),
  },
);
