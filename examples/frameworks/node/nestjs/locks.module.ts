/** Provides one leasehold client to the whole application. See docs/integrations/nestjs.md. */

import { Global, Inject, Module, type OnApplicationShutdown } from "@nestjs/common";
import { Client, connect } from "leasehold";

async function createClient(): Promise<Client> {
  const client = connect(process.env["LEASEHOLD_URL"] ?? "redis://localhost?prefix=myapp:locks:");
  await client.ping(); // fail at startup if the URL is wrong
  return client;
}

@Global()
@Module({ providers: [{ provide: Client, useFactory: createClient }], exports: [Client] })
export class LocksModule implements OnApplicationShutdown {
  constructor(@Inject(Client) private readonly client: Client) {}

  /** Nest calls this after the requests in flight have finished, unlike `onModuleDestroy`. */
  async onApplicationShutdown(): Promise<void> {
    await this.client.close("10s");
  }
}
