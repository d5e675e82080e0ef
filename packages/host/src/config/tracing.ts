/** Parses the distributed tracing flags: the collector's address and the sampling rate. */
import type { SettingValues } from "./settings.ts";
import { ConfigError } from "./settings.ts";

export interface TracingConfig {
  /** The address of the collector, which accepts OTLP over gRPC without TLS. */
  readonly collector: { readonly host: string; readonly port: number } | { readonly path: string };
  readonly serviceName: string;
  /** Identifies this member in traces. Omitted if empty. */
  readonly instanceId: string;
  /**
   * The number of requests per million that start a trace. A request that is already part of a trace follows that
   * trace's sampling decision.
   */
  readonly samplesPerMillion: number;
}

const MILLION = 1_000_000;
/** gRPC's default for an address without a port. */
const PORT_DEFAULT = 443;

/** Returns the tracing settings, or null if tracing is disabled. Throws {@link ConfigError} for an invalid flag. */
export function tracingOf(values: SettingValues): TracingConfig | null {
  if (!values.boolean("enable-distributed-tracing")) return null;
  const samplesPerMillion = values.number("distributed-tracing-sampling-rate");
  if (samplesPerMillion < 0) throw invalid("tracing sampling rate must be positive");
  if (samplesPerMillion > MILLION) throw invalid(`tracing sampling rate must be less than ${MILLION}`);
  return {
    collector: collectorOf(values.text("distributed-tracing-address")),
    serviceName: values.text("distributed-tracing-service-name"),
    instanceId: values.text("distributed-tracing-instance-id"),
    samplesPerMillion,
  };
}

/** Parses a gRPC target: HOST, HOST:PORT or unix:PATH. An http:// prefix is ignored. */
function collectorOf(text: string): TracingConfig["collector"] {
  const path = /^unix:(?:\/\/(?=\/))?(.+)$/.exec(text)?.[1];
  if (path !== undefined) return { path };
  const address = text.replace(/^(?:dns:\/\/\/|dns:|passthrough:\/\/\/|http:\/\/)/, "").replace(/\/$/, "");
  const parts = /^(?:\[([^\]]+)\]|([^:/[\]]+))(?::(\d{1,5}))?$/.exec(address);
  const port = Number(parts?.[3] ?? PORT_DEFAULT);
  if (parts === null || port === 0 || port > 65_535) {
    throw invalid(`the address of the collector must be HOST:PORT, not ${JSON.stringify(text)}`);
  }
  return { host: (parts[1] ?? parts[2])!, port };
}

/** Creates the error for an invalid tracing flag. The message is etcd's, including its typo. */
function invalid(problem: string): ConfigError {
  return new ConfigError(`distributed tracing configurition is not valid: (${problem})`);
}
