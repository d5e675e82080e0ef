/** The flags about distributed tracing: where traces go, and how many requests are traced. */
import type { SettingValues } from "./settings.ts";
import { ConfigError } from "./settings.ts";

export interface TracingConfig {
  /** The address of the collector, which takes OTLP over gRPC without TLS. */
  readonly collector: { readonly host: string; readonly port: number } | { readonly path: string };
  readonly serviceName: string;
  /** Empty: traces do not name this member. */
  readonly instanceId: string;
  /** How many of a million requests start a trace. Requests that belong to a trace follow that trace's own decision. */
  readonly samplesPerMillion: number;
}

const MILLION = 1_000_000;
/** gRPC's default for an address without a port. */
const PORT_DEFAULT = 443;

/** null: off. Throws {@link ConfigError}. */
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

/** Takes HOST, HOST:PORT or unix:PATH, as gRPC's targets are written; http:// in front changes nothing. */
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

/** etcd's words, its slip included. */
function invalid(problem: string): ConfigError {
  return new ConfigError(`distributed tracing configurition is not valid: (${problem})`);
}
